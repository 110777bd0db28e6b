//! What holds for generated schemas and values.

use proptest::collection::vec;
use proptest::prelude::*;

use super::{parse, schema};
use crate::testing::{damaged, findings, joined, quoted, with_cases};
use crate::{Form, Unions};

const SAMPLE: &str = "{'type':'record','name':'n.R','aliases':['S'],'fields':[{'name':'a','default':null,'type':
    ['null','R','string',{'type':'map','values':'long'},{'type':'bytes','logicalType':'decimal','scale':2}]}]}";

/// A schema, and a value with plain unions.
fn schema_and_value() -> impl Strategy<Value = (String, String)> {
    let leaf = prop_oneof![
        any::<i64>().prop_map(|it| ("'long'", it.to_string())),
        any::<f64>().prop_map(|it| ("{'z':1e9,'type':'double','a':[]}", format!("{it:?}"))),
        any::<i128>().prop_map(|it| ("{'type':'bytes','logicalType':'decimal'}", it.to_string())),
        "[a-zé]{0,4}".prop_map(|it| ("'bytes'", format!("'{it}'"))),
        Just(("{'type':'enum','name':'n.E','symbols':['A','B']}", "'B'".to_owned())),
    ];
    leaf.prop_map(|it| (it.0.to_owned(), it.1)).prop_recursive(4, 20, 3, |inner| {
        let record = (any::<u64>(), "[mn]", vec(inner.clone(), 0..4)).prop_map(|(number, namespace, all)| {
            let fields = joined(all.len(), |at| format!("{{'name':'f{at}','type':['null',{}]}}", all[at].0));
            let values = joined(all.len(), |at| format!("'f{at}':{}", all[at].1));
            (
                format!("{{'type':'record','name':'{namespace}.T{number}','fields':[{fields}]}}"),
                format!("{{{values}}}"),
            )
        });
        let array =
            |(text, value)| (format!("{{'type':'array','items':{text}}}"), format!("[{value},{value}]"));
        let map = |(text, value)| (format!("{{'type':'map','values':{text}}}"), format!("{{'k':{value}}}"));
        prop_oneof![record, inner.clone().prop_map(array), inner.prop_map(map)]
    })
}

proptest! {
    #![proptest_config(with_cases(500))]

    #[test]
    fn printing_twice_changes_nothing((text, _) in schema_and_value()) {
        for form in [Form::Plain, Form::Normalized] {
            let printed = schema(&text).print(form);
            prop_assert_eq!(&schema(&printed).print(form), &printed);
            prop_assert_eq!(findings(&*schema(&text), &*schema(&printed), false), "");
        }
    }

    #[test]
    fn values_survive_both_kinds_of_json((text, value) in schema_and_value()) {
        let (schema, value) = (schema(&text), quoted(&value));
        let payload = schema.encode(&[], &value).unwrap();
        prop_assert_eq!(schema.to_json(&[], &payload, Unions::Plain), Ok(value));
        let wrapped = schema.to_json(&[], &payload, Unions::Wrapped).unwrap();
        prop_assert_eq!(schema.encode(&[], &wrapped), Ok(payload));
    }

    #[test]
    fn damage_does_not_panic(text in damaged(SAMPLE), payload in vec(0..10_u8, 0..6)) {
        if let Ok(parsed) = parse(&text) {
            let _ = (parsed.print(Form::Normalized), parsed.reads(&*schema(SAMPLE), false), parsed.encode(&[], "{}"));
            prop_assert_eq!(parsed.to_json(&[], &payload, Unions::Plain).map(drop), parsed.check(&[], &payload));
        }
    }
}
