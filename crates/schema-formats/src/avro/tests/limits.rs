//! Large schemas work, and those that would take too much stack or time are refused with the limit.

use super::{parse, schema};
use crate::testing::{findings, joined, nested, on_small_stack, quoted};
use crate::{Form, Unions};

fn record(number: usize, fields: &str) -> String {
    format!("{{'type':'record','name':'T{number}','fields':[{fields}]}}")
}

#[test]
fn deepest_schemas_fit_the_stack() {
    on_small_stack(|| {
        let wrap = |inner, it| record(it, &format!("{{'name':'a','type':['null',{inner}]}}"));
        for text in
            [nested("{'type':'array','items':", "'int'", "}", 300), (0..75).fold("'int'".to_owned(), wrap)]
        {
            assert_eq!(schema(&text).print(Form::Normalized), quoted(&text));
            assert_eq!(findings(&*schema(&text), &*schema(&text), false), "");
        }
    });
}

#[test]
fn chains_and_cycles_of_names_end_at_the_depth_limit() {
    on_small_stack(|| {
        let chain = joined(2_000, |it| record(it, &format!("{{'name':'a','type':'T{}'}}", (it + 1) % 2_000)));
        let want = "with its types written out, the schema is nested deeper than 300 levels";
        assert_eq!(parse(&format!("[{chain}]")).err().unwrap(), want);
        let want = "field `a` of `R`: the default is nested deeper than 300 levels";
        assert_eq!(parse("R({'name':'a','type':'R','default':{}})").err().unwrap(), want);
        let cycle =
            |length| {
                schema(&(0..length).rfold("'T0'".to_owned(), |inner, it| {
                    record(it, &format!("{{'name':'a','type':{inner}}}"))
                }))
            };
        assert_eq!(
            findings(&*cycle(31), &*cycle(37), false),
            "the comparison is nested deeper than 500 levels"
        );
    });
}

#[test]
fn deepest_value_fits_the_stack() {
    on_small_stack(|| {
        let (list, want) =
            (schema("R({'name':'a','type':['null','R']})"), "the value is nested deeper than 300 levels");
        let json = |depth| nested(r#"{"a":"#, "null", "}", depth);
        assert_eq!(list.to_json(&[], &list.encode(&[], &json(149)).unwrap(), Unions::Plain), Ok(json(149)));
        assert_eq!(list.encode(&[], &json(150)).unwrap_err().0, want);
        assert_eq!(list.check(&[], &[2; 9_999]).unwrap_err().0, want);
    });
}

#[test]
fn values_without_bytes_are_limited() {
    let nulls = |count: u64| {
        let payload = [schema("'long'").encode(&[], &count.to_string()).unwrap(), vec![0]].concat();
        schema("{'type':'array','items':'null'}").check(&[], &payload)
    };
    assert_eq!(nulls(1 << 20), Ok(()));
    assert_eq!(nulls(1 << 60).unwrap_err().0, "$: it claims more than 1048576 items that take no bytes");
    let double = |inner, it: usize| {
        record(it + 1, &format!("{{'name':'a','type':{inner}}},{{'name':'b','type':'T{it}'}}"))
    };
    let tree = schema(&(0..60).fold(record(0, ""), double));
    assert_eq!(tree.check(&[], &[]).unwrap_err().0, "the value takes more than 1085 steps");
}

#[test]
fn trials_of_branches_are_limited() {
    let twins = schema(&format!("[{}]", joined(2, |it| record(it, "{'name':'a','type':['T0','T1']}"))));
    let refusal = twins.encode(&[], &nested(r#"{"a":"#, "1", "}", 60)).unwrap_err();
    assert_eq!(refusal.0, "the value takes more than 1005776 steps");
}

#[test]
fn union_of_a_mebibyte_can_grow() {
    let branches = joined(12_000, |it| record(it, "{'name':'a','type':['null','string'],'default':null}"));
    assert!(branches.len() > 1 << 20);
    assert_eq!(
        findings(&*schema(&format!("[{branches}]")), &*schema(&format!("['int',{branches}]")), false),
        ""
    );
}
