//! JAAS texts as they are found in other projects' files.

use proptest::prelude::*;

use super::*;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// Options as text, to compare.
fn options(module: &JaasModule) -> Vec<(&str, &str)> {
    let text =
        |value: &'_ Secret| -> &'static str { String::from_utf8(value.expose().to_vec()).unwrap().leak() };
    module.options.iter().map(|(key, value)| (key.as_str(), text(value))).collect()
}

#[test]
fn a_setting_holds_one_module() {
    for (text, want) in [
        (
            r#"required username="admin" password="secret";"#,
            vec![("password", "secret"), ("username", "admin")],
        ),
        ("required;", vec![]),
        ("REQUIRED a = b ;", vec![("a", "b")]),
        // Several lines, with and without the backslashes of a properties file.
        ("required\n  a=\"1\"\n  b=\"2\";\n", vec![("a", "1"), ("b", "2")]),
        ("required \\\n  a=\"1\" \\\r\n  b=\"2\";", vec![("a", "1"), ("b", "2")]),
        // Signs within quotation marks.
        (r#"required a="x;y=\"z\"\\ {#//" b='it"s';"#, vec![("a", r#"x;y="z"\ {#//"#), ("b", "it\"s")]),
        (r#"required a="\101\t\4000\e";"#, vec![("a", "A\t 00e")]),
        // Words that Java wants in quotation marks.
        ("required a=secret-1$== b=12;", vec![("a", "secret-1$=="), ("b", "12")]),
        ("required // all users\n a=\"1\" # more\n /* and\n more */ b=\"2\";", vec![("a", "1"), ("b", "2")]),
    ] {
        let module = JaasModule::from_setting(&format!("{PLAIN} {text}")).unwrap();
        assert_eq!((module.class.as_str(), options(&module)), (PLAIN, want), "{text}");
    }
}

#[test]
fn errors_name_the_cause_and_no_value() {
    for (text, want) in [
        ("", "line 1, column 1: no login module is named"),
        (
            "a.PlainLoginModule required password=\"swordfish\"",
            "line 1, column 49: `;` is missing at the end of the login module PlainLoginModule",
        ),
        (
            "a.PlainLoginModule required\npassword=\"swordfish\"\na.Scram required;",
            "line 3, column 1: `;` is missing at the end of the login module PlainLoginModule",
        ),
        (
            "a.Plain required;\na.Scram required;",
            "line 2, column 1: a second login module begins here, but a setting holds only one",
        ),
        (
            "KafkaServer { a.Plain required; };",
            "line 1, column 13: a section begins here, but a setting holds a login module without name and braces",
        ),
        (
            "a.Plain password=\"swordfish\";",
            "line 1, column 17: `required` must follow the class of a login module",
        ),
        (
            "a.Plain required password=\"sword\"fish\";",
            "line 1, column 34: an option must have the form key=\"value\"",
        ),
        (
            "a.Plain required password=\"swordfish;\n",
            "line 1, column 27: a quotation mark is not closed on its line",
        ),
        ("a.Plain required password=;", "line 1, column 27: an option must have the form key=\"value\""),
        (
            "a.Plain required password swordfish;",
            "line 1, column 18: an option must have the form key=\"value\"",
        ),
        ("a.Plain required /* swordfish;", "line 1, column 18: a comment is not closed"),
    ] {
        let error = JaasModule::from_setting(text).unwrap_err();
        assert_eq!(error.to_string(), format!("JAAS text, {want}"), "{text}");
        assert!(!format!("{error:?}").contains("fish"), "{error:?}");
    }
}

#[test]
fn a_file_has_sections_and_those_of_others_are_passed_over() {
    let file = JaasFile::parse(&format!(
        r#"
        # Made by hand
        KafkaServer {{
            {PLAIN} required
                username="admin" password="admin-secret"
                user_admin="admin-secret"
                user_alice="alice-secret";
            {SCRAM} required user_carol="never";
        }};
        external.KafkaServer {{ {PLAIN} required user_bob="bob-secret"; }};
        Client {{
            org.apache.zookeeper.server.auth.DigestLoginModule required username="zoo" password="zoo-secret";
        }};
        "#
    ))
    .unwrap();

    let logins = BrokerLogins::new(file.for_listener("INTERNAL").unwrap()).unwrap();
    let users: Vec<_> = logins.users.keys().collect();
    assert_eq!(users, ["admin", "alice"]);
    assert_eq!(logins.users["alice"], "alice-secret".into());
    assert_eq!(logins.own, Some(("admin".to_owned(), "admin-secret".into())));
    assert_eq!(logins.warnings.len(), 1, "{:?}", logins.warnings);
    assert!(logins.warnings[0].starts_with("user_carol has no effect"));
    assert!(!format!("{file:?} {logins:?}").contains("secret"));

    let external = BrokerLogins::new(file.for_listener("EXTERNAL").unwrap()).unwrap();
    assert_eq!(external.users.keys().collect::<Vec<_>>(), ["bob"]);

    let class = "org.apache.zookeeper.server.auth.DigestLoginModule".to_owned();
    assert_eq!(BrokerLogins::new(file.section("Client").unwrap()), Err(UnknownModule(class)));
}

#[test]
fn faults_of_files_are_named() {
    for (text, want) in [
        (
            "a.Plain required;",
            "line 1, column 9: a section such as `KafkaServer {` must come first in a file",
        ),
        (
            "KafkaServer { a.Plain required; }",
            "line 1, column 34: the section KafkaServer must end with `};`",
        ),
        ("KafkaServer { a.Plain required;", "line 1, column 32: the section KafkaServer must end with `};`"),
        (
            "KafkaServer {\n a.Plain required a=\"b\"\n};",
            "line 3, column 1: `;` is missing at the end of the login module Plain",
        ),
    ] {
        let error = JaasFile::parse(text).unwrap_err();
        assert_eq!(error.to_string(), format!("JAAS text, {want}"), "{text}");
    }
}

#[test]
fn classes_are_known_by_their_names() {
    for (class, want) in [
        (PLAIN, Some(ModuleKind::Plain)),
        ("kafkashaded.org.apache.kafka.common.security.scram.ScramLoginModule", Some(ModuleKind::Scram)),
        ("com.sun.security.auth.module.Krb5LoginModule", Some(ModuleKind::Kerberos)),
        ("com.sun.security.auth.module.JndiLoginModule", None),
        ("com.example.PlainLoginModule", None),
    ] {
        let module = JaasModule { class: class.to_owned(), options: BTreeMap::new() };
        assert_eq!(module.kind(), want, "{class}");
    }
}

#[test]
fn placeholder_of_a_file_is_replaced_or_refused() {
    let expand = |text: &str| {
        let known = text.replace("${pw}", "secret").replace("${empty}", "");
        Some(known).filter(|it| !it.contains("${"))
    };
    let not_set = || Err(Placeholder::NotSet("user_a".to_owned()));
    for (value, want) in [
        ("${pw}", Ok("secret")),
        ("pa$s{}", Ok("pa$s{}")),
        ("", Ok("")),
        ("a${b}", not_set()),
        ("${empty}", not_set()),
    ] {
        let module = JaasModule::from_setting(&format!("{PLAIN} required user_a=\"{value}\";")).unwrap();
        assert_eq!(module.expanded(expand).map(|it| options(&it)[0].1.to_owned()), want.map(str::to_owned));
    }
}

#[test]
fn placeholder_is_no_password() {
    for (options, refused) in [
        (r#"user_a="secret" user_b="${env:B}""#, Some("user_b")),
        (r#"username="a" password="${{ secrets.A }}""#, Some("password")),
        (r#"user_a="$ecret{}" user_b="${x" user_c="a${b}c" other="${x}""#, None),
    ] {
        let module = JaasModule::from_setting(&format!("{PLAIN} required {options};")).unwrap();
        assert_eq!(module.check_passwords().err(), refused.map(|it| Placeholder::Password(it.to_owned())));
    }
}

#[test]
fn client_takes_the_module_of_its_section_that_serves_its_mechanism() {
    const TOKENS: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
    let server = format!("KafkaServer {{ {PLAIN} required; }};");
    let both = format!("{server} KafkaClient {{ {TOKENS} required; {SCRAM} required; }};");
    for (text, mechanism, want) in [
        (&both, Mechanism::Plain, Some(SCRAM)),
        (&both, Mechanism::OAuthBearer, Some(TOKENS)),
        (&server, Mechanism::Plain, None),
    ] {
        let file = JaasFile::parse(text).unwrap();
        assert_eq!(file.for_client(mechanism).map(|it| it.class.as_str()), want, "{text}");
    }
}

proptest! {
    #[test]
    fn no_text_panics(text in r#"([a-z.]|["'\\;={}/*#\n ]|required|é){0,40}"#) {
        let _ = JaasModule::from_setting(&text);
        let _ = JaasFile::parse(&text);
    }

    #[test]
    fn every_password_can_be_written(password in "[^\n]{0,20}") {
        let escaped = password.replace('\\', r"\\").replace('"', r#"\""#);
        let module = JaasModule::from_setting(&format!("{PLAIN} required user_a=\"{escaped}\";")).unwrap();
        prop_assert_eq!(module.options["user_a"].expose(), password.as_bytes());
    }
}

#[test]
fn only_comments_may_have_bytes_that_could_not_be_decoded() {
    for (text, line) in [
        ("// \u{fffd}\nA { /* \u{fffd} */ m required a=\"b\"; };", None),
        ("A {\nm required a=\"\u{fffd}\"; };", Some(2)),
        ("A {\nm required\na=\u{fffd}; };", Some(3)),
        ("A\0 \0{\0", Some(1)),
    ] {
        let refusal = JaasFile::parse(text).err().map(|it| (it.line, it.fault));
        assert_eq!(refusal, line.map(|it| (it, JaasFault::Encoding)), "{text:?}");
    }
}
