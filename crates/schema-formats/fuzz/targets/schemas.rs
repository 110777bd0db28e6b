//! Two schemas and a value, with zero bytes between them, in each format. What is printed must parse, and what is
//! encoded must pass the check.
#![no_main]

use libfuzzer_sys::fuzz_target;
use milena_schema_formats::{Form, Format, SchemaSource, Unions};

fuzz_target!(|data: &[u8]| {
    let mut parts = data.splitn(3, |byte| *byte == 0);
    let [text, other, value] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let [text, other, json] = [text, other, value].map(String::from_utf8_lossy);
    for format in Format::ALL {
        let parse = |text: &str, is_new| format.parse(SchemaSource { text, references: &[], is_new });
        let references = [("other".to_owned(), other.to_string())];
        let referring = format.parse(SchemaSource { text: &text, references: &references, is_new: true });
        let _ = referring.map(|it| it.print(Form::Resolved));
        let Ok(schema) = parse(&text, true) else { continue };
        for form in [Form::Plain, Form::Normalized] {
            let printed = schema.print(form);
            assert_eq!(parse(&printed, false).err(), None, "{printed}");
        }
        let _ = parse(&other, false).and_then(|writer| schema.reads(&*writer, false));
        let _ = (schema.check(&[], value), schema.to_json(&[], value, Unions::Wrapped));
        if let Ok(payload) = schema.encode(&[], &json)
            && let Err(reason) = schema.check(&[], &payload)
        {
            assert!(reason.0.ends_with("steps"), "{reason}");
        }
    }
});
