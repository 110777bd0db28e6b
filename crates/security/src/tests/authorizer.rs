//! Decisions on small sets of entries, each with the rule that decides.

use crate::{Acl, AclFields, Acls, Authorizer, Client, Operation, Principal, ResourceType, Rule};

/// An entry for topics from a line such as `allow User:alice READ orders* 10.0.0.1`; a name that ends in `~` is a
/// prefix, and the host may be left out.
fn acl(line: &str) -> Acl {
    let mut words = line.split(' ');
    let mut next = || words.next();
    let (permission, principal, operation) = (next().unwrap(), next().unwrap(), next().unwrap());
    let (name, host) = (next().unwrap(), next().unwrap_or("*"));
    let operation: Operation = operation.parse().unwrap();
    Acl::new(AclFields {
        resource_type: 2,
        resource_name: name.trim_end_matches('~'),
        pattern_type: if name.ends_with('~') { 4 } else { 3 },
        principal,
        host,
        operation: operation.code(),
        permission_type: if permission == "deny" { 2 } else { 3 },
    })
    .unwrap()
}

fn acls(lines: &[&str]) -> Acls {
    lines.iter().map(|line| acl(line)).collect()
}

fn client(name: &str) -> Client {
    Client { principal: Principal::user(name), host: "10.0.0.1".parse().unwrap() }
}

#[test]
fn entries_decide_about_a_topic() {
    use Operation::*;
    for (lines, operation, topic, want) in [
        (&[][..], Read, "orders", "DefaultDeny"),
        (&["allow User:alice READ orders"], Read, "orders", "allow User:alice READ orders"),
        (&["allow User:alice READ orders"], Read, "orders2", "DefaultDeny"),
        (&["allow User:bob READ orders"], Read, "orders", "DefaultDeny"),
        (&["allow User:* READ orders"], Read, "orders", "allow User:* READ orders"),
        (&["allow User:alice READ *"], Read, "orders", "allow User:alice READ *"),
        (&["allow User:alice READ ord~"], Read, "orders", "allow User:alice READ ord~"),
        (&["allow User:alice READ *~"], Read, "orders", "DefaultDeny"),
        (&["allow User:alice READ orders 10.0.0.2"], Read, "orders", "DefaultDeny"),
        (&["allow User:a* READ orders"], Read, "orders", "DefaultDeny"),
        // DENY wins wherever it stands.
        (&["allow User:alice ALL orders", "deny User:* READ o~"], Read, "orders", "deny User:* READ o~"),
        (&["allow User:alice ALL orders", "deny User:alice ALL *"], Read, "orders", "deny User:alice ALL *"),
        // Implied operations, for ALLOW only.
        (&["allow User:alice WRITE orders"], Describe, "orders", "allow User:alice WRITE orders"),
        (&["allow User:alice CREATE orders"], Describe, "orders", "DefaultDeny"),
        (
            &["allow User:alice ALTER_CONFIGS orders"],
            DescribeConfigs,
            "orders",
            "allow User:alice ALTER_CONFIGS orders",
        ),
        (
            &["allow User:alice DESCRIBE orders", "deny User:alice READ orders"],
            Describe,
            "orders",
            "allow User:alice DESCRIBE orders",
        ),
    ] {
        let acls = acls(lines);
        let decided = Authorizer::default();
        let rule = decided.decide(&acls, &client("alice"), operation, ResourceType::Topic, topic);
        match rule {
            Rule::MatchingAcl(found) => assert_eq!(*found, acl(want), "{lines:?} {operation} {topic}"),
            other => assert_eq!(other.to_string(), want, "{lines:?} {operation} {topic}"),
        }
    }
}

#[test]
fn denial_of_a_group_covers_its_subgroups_and_its_rights_do_not() {
    let acls = acls(&[
        "allow Group:/shop WRITE pay",
        "deny Group:/interns WRITE pay",
        "deny Group:a/b WRITE p~",
        "deny Group:/temp/ WRITE pay",
    ]);
    for (groups, want) in [
        (&["/shop"][..], true),
        (&["/shop/night"], false),
        (&["/shop", "/interns"], false),
        (&["/shop", "/interns/2027"], false),
        (&["/shop", "/interns/2027/spring"], false),
        (&["/shop", "a/b/c"], false),
        (&["/shop", "/temp/x"], false),
        (&["/shop", "/interns-2027", "/former/interns", "a", "a/bc"], true),
    ] {
        let client =
            Client { principal: Principal::user("alice").in_groups(groups.iter().copied()), ..client("") };
        let one = Authorizer::default().decide(&acls, &client, Operation::Write, ResourceType::Topic, "pay");
        let any = Authorizer::default().decide_any(&acls, &client, Operation::Write, ResourceType::Topic);
        assert_eq!((one.allows(), any.allows()), (want, want), "{groups:?}");
    }
}

#[test]
fn a_super_user_is_allowed_what_entries_deny() {
    let acls = acls(&["deny User:* ALL *"]);
    let authorizer = Authorizer::new([Principal::user("alice")], false);
    for (name, want) in [("alice", Rule::SuperUser), ("bob", Rule::MatchingAcl(acls.iter().next().unwrap()))]
    {
        let rule = authorizer.decide(&acls, &client(name), Operation::Read, ResourceType::Topic, "orders");
        assert_eq!(rule, want, "{name}");
        let any = authorizer.decide_any(&acls, &client(name), Operation::Write, ResourceType::Topic);
        assert_eq!(any, want, "{name}");
    }
}

#[test]
fn everyone_is_allowed_only_where_no_pattern_fits() {
    let mut acls = acls(&["allow User:bob READ orders", "allow User:bob READ pay~"]);
    let authorizer = Authorizer::new([], true);
    let decide = |acls: &Acls, topic| {
        let rule = authorizer.decide(acls, &client("alice"), Operation::Read, ResourceType::Topic, topic);
        rule.to_string()
    };
    for (topic, want) in [
        ("orders", "DefaultDeny"),
        ("payments", "DefaultDeny"),
        ("pa", "DefaultAllow"),
        ("x", "DefaultAllow"),
    ] {
        assert_eq!(decide(&acls, topic), want, "{topic}");
    }
    assert!(acls.remove(&acl("allow User:bob READ orders")));
    assert_eq!(decide(&acls, "orders"), "DefaultAllow");
}

#[test]
fn a_producer_needs_one_topic_to_which_it_may_write() {
    for (lines, want) in [
        (&[][..], false),
        (&["allow User:alice WRITE orders"], true),
        (&["allow User:alice READ orders"], false),
        (&["allow User:alice WRITE orders", "deny User:alice WRITE orders"], false),
        (&["allow User:alice WRITE orders", "deny User:alice WRITE ord~"], false),
        (&["allow User:alice WRITE orders", "deny User:alice WRITE *"], false),
        (&["allow User:alice WRITE orders~", "deny User:alice WRITE orders"], true),
        (&["allow User:alice WRITE orders~", "deny User:alice WRITE orders~"], false),
        (&["allow User:alice WRITE orders~", "deny User:alice WRITE orders-eu~"], true),
        (&["allow User:alice WRITE *", "deny User:alice WRITE orders"], true),
        (&["allow User:* WRITE orders", "deny User:bob WRITE *"], true),
    ] {
        let acls = acls(lines);
        let rule =
            Authorizer::default().decide_any(&acls, &client("alice"), Operation::Write, ResourceType::Topic);
        assert_eq!(rule.allows(), want, "{lines:?}");
    }
}

#[test]
fn authorized_operations_include_what_others_imply() {
    let acls = acls(&["allow User:alice READ orders", "allow User:alice ALTER_CONFIGS orders"]);
    let bits =
        Authorizer::default().authorized_operations(&acls, &client("alice"), ResourceType::Topic, "orders");
    use Operation::*;
    assert_eq!(bits, Read.bit() | Describe.bit() | AlterConfigs.bit() | DescribeConfigs.bit());
}
