use proptest::prelude::*;

use super::*;

const TOPIC: &str = "apiVersion: kafka.strimzi.io/v1\nkind: KafkaTopic\nmetadata: {name: t}\nspec:\n";
const USER: &str = "apiVersion: kafka.strimzi.io/v1beta2\nkind: KafkaUser\nmetadata: {name: u}\nspec:\n";

fn read(text: &str) -> (Manifests, Vec<String>) {
    let (mut manifests, mut findings) = (Manifests::default(), Findings::default());
    manifests.read("f", text, &mut findings);
    (manifests, findings.mistakes.iter().map(Remark::to_string).collect())
}

#[test]
fn values_of_settings_are_those_that_strimzi_gets() {
    for (written, want) in [
        ("604800000", "604800000"),
        ("6.048e+08", "604800000"),
        ("604_800_000", "604800000"),
        ("9223372036854775807", "9223372036854775807"),
        ("-1", "-1"),
        ("0.05", "0.05"),
        ("yes", "true"),
        ("False", "false"),
        ("'no'", "no"),
        ("[compact, delete]", "compact,delete"),
        ("[\n      'compact'\n    ]", "compact"),
    ] {
        let (manifests, mistakes) = read(&format!("{TOPIC}  config:\n    a: {written}\n"));
        assert_eq!((&*manifests.topics["t"].config["a"].0, mistakes), (want, vec![]), "{written}");
    }
}

#[test]
fn only_comments_may_have_bytes_that_cannot_be_decoded() {
    for (tail, line) in [
        (&b"  partitions: 1 # Gr\xf6\xdfe\n# \xf6\n"[..], None),
        (b"  # \xf6\n  config: {a: \xf6}\n", Some(6)),
        (b"  config:\n    a: |\n      b\n      \xf6\n", Some(8)),
        (b"  partitions: 1\n\0  replicas: 3\n", Some(6)),
    ] {
        let text = milena_config::text::decode(&[TOPIC.as_bytes(), tail].concat());
        let want = line
            .map(|line| Place { file: "f".into(), line }.remark(milena_config::text::UNREADABLE).to_string());
        assert_eq!(read(&text).1, Vec::from_iter(want), "{text:?}");
    }
}

#[test]
fn escapes_of_json_are_read() {
    let documents = yaml::parse("f", r#"{"a": "\ud83d\ude00 \\ud83d\\ude00 \u00e9\n"}"#).unwrap();
    assert_eq!(documents[0].get("a").unwrap().text(), Ok("\u{1f600} \\ud83d\\ude00 é\n"));
}

#[test]
fn own_fields_win_over_merged_ones() {
    let first = format!("{TOPIC}  config: &usual {{a: 1, b: 2}}\n").replace('\n', "\n  ");
    let second = format!("{TOPIC}  config: {{b: 3, <<: *usual}}\n")
        .replace("name: t", "name: s")
        .replace('\n', "\n  ");
    let (manifests, mistakes) = read(&format!("kind: List\nitems:\n- {first}\n- {second}"));
    let config = manifests.topics["s"].config.iter().map(|(name, it)| format!("{name}={}", it.0));
    assert_eq!((config.collect::<Vec<_>>().join(" "), mistakes), ("a=1 b=3".to_owned(), vec![]));
}

#[test]
fn mistakes_have_their_line() {
    let rule = |text: &str| format!("{USER}  authorization:\n    type: simple\n    acls:\n    - {text}\n");
    for (text, want) in [
        (format!("{TOPIC}  partitions: 0"), "f:5: partitions must be a whole number from 1 up, not \"0\""),
        (format!("{TOPIC}  replicas: 40000"), "f:5: replicas cannot be as large as 40000"),
        (
            format!("{TOPIC}  partitions: 010"),
            "f:5: partitions begins with 0, which makes a number octal; remove the 0",
        ),
        (format!("{TOPIC}  config:\n    a:\n\n    b: 1"), "f:6: a has no value"),
        (
            format!("{TOPIC}  partition: 1"),
            "f:5: partition is not a field here; known are topicName, partitions, replicas, config",
        ),
        (
            format!("{TOPIC}{TOPIC}"),
            "f:5: apiVersion is already given in line 1; separate resources by a line ---",
        ),
        (format!("{TOPIC}---\n{TOPIC}  replicas: 1"), "f:8: t is defined differently at f:3"),
        (
            TOPIC.replace("KafkaTopic", "Kafkatopic"),
            "f:2: kind cannot be \"Kafkatopic\"; write KafkaTopic or KafkaUser",
        ),
        (TOPIC.replace("kind", "knid"), "f:1: the resource lacks kind"),
        (
            TOPIC.replace("name: t", "name: t, spec: {}"),
            "f:3: spec is not a field of metadata; check the indentation",
        ),
        (rule("{resource: {type: topic}, operation: Read}"), "f:8: resource lacks name"),
        (rule("{resource: {type: cluster}}"), "f:8: this item lacks operations"),
        (
            rule("{resource: {type: cluster}, operation: All, operations: []}"),
            "f:8: operation cannot stand beside operations",
        ),
        (
            rule("{resource: {type: cluster}, operation: All, type: denied}"),
            "f:8: type cannot be \"denied\"; choose from allow, deny",
        ),
        (
            rule("{resource: {type: group, name: '${G}'}, operation: All}"),
            "f:8: name has a placeholder; fill it in first",
        ),
        (
            format!("{USER}  authentication: {{type: scram-sha-512, password: hunter2}}"),
            "f:5: password must name a Secret, by valueFrom.secretKeyRef",
        ),
        (
            "kind: list\nitems: [kind: KafkaTopic]".to_owned(),
            "f:1: kind must be List, outside of other lists, for the items to be applied",
        ),
        (
            USER.replace("name: u", "name: 'Group:/shop'"),
            "f:3: name must be the name of a user, without User: or Group:; kafka-acls gives rights to groups",
        ),
        (format!("{TOPIC}  topicName: T\n---\n{TOPIC}"), "f:9: t is defined with another topicName at f:3"),
        (
            format!("{TOPIC}---\n  config: {{a: 1}}"),
            "f:6: this is a piece of a resource; remove the --- before it",
        ),
        (
            "kind: ENC[x]\nspec: {}\nsops: {}".to_owned(),
            "f:1: kind is encrypted or a placeholder; decrypt or render it first",
        ),
        ("a: &a [*a]".to_owned(), "f:1: an alias cannot stand within its own anchor"),
        (
            "a: @secret".to_owned(),
            "f:1: invalid YAML at column 4: a value that begins with this character needs quotes",
        ),
    ] {
        assert_eq!(read(&text).1, [want], "{text}");
    }
}

#[test]
fn empty_field_does_not_select_the_default() {
    let rule = |resource: &str, field: &str| {
        let rule = format!("{{resource: {{type: topic, name: t, {resource}}}, operation: Read, {field}}}");
        format!("{USER}  authorization: {{type: simple, acls: [{rule}]}}")
    };
    for (text, want) in [
        (format!("{TOPIC}  topicName: "), "f:5: topicName has no value"),
        (format!("{TOPIC}  partitions: "), "f:5: partitions has no value"),
        (format!("{TOPIC}  replicas: "), "f:5: replicas has no value"),
        (
            TOPIC.replace("name: t", "name: t, annotations: {strimzi.io/managed: }"),
            "f:3: strimzi.io/managed has no value",
        ),
        (format!("{USER}  authentication: "), "f:5: authentication must be a map of fields"),
        (format!("{USER}  quotas: {{producerByteRate: }}"), "f:5: producerByteRate has no value"),
        (rule("", "host: "), "f:5: host has no value"),
        (rule("", "type: "), "f:5: type has no value"),
        (rule("patternType: ", ""), "f:5: patternType has no value"),
    ] {
        assert_eq!(read(&text).1, [want], "{text}");
    }
    assert_eq!(read(&format!("{TOPIC}  topicName: null\n  config:\n")).1, [""; 0]);
}

#[test]
fn marked_words_are_placeholders_but_real_names_and_passwords_are_none() {
    for (names, want) in [
        ("<TOPIC> shop.<env>.orders @topic@ __TOPIC_NAME__ __ENV__.orders %TEAM%", true),
        ("__consumer_offsets PROD__ORDERS__V1 __health__ ann@example.com a@b@c", false),
    ] {
        names.split(' ').for_each(|it| assert_eq!(templates::has_placeholder(it), want, "{it}"));
    }
    for (passwords, want) in [
        (
            "<password> <your-password> $S3_PASSWORD $PASSWORD1 $db_password __PASSWORD__ @kafka.password@",
            true,
        ),
        ("$ECRET123 $x7_Kq <aB3x> @admin123@ __k9Zp__ a<PW>b password $ <> %7F%", false),
    ] {
        passwords.split(' ').for_each(|it| assert_eq!(templates::password_has_placeholder(it), want, "{it}"));
    }
}

#[test]
fn input_that_needs_rendering_is_refused() {
    let placeholder = |place: &str| format!("{place} has a placeholder; fill it in first");
    let kustomize = |field: &str| format!("f:2: {field} needs kustomize; {}", kustomization::ADVICE);
    let labelled = |field: &str| TOPIC.replace("name: t", &format!("name: t, {field}"));
    let mut cases = vec![
        (format!("{TOPIC}  $patch: replace"), "f:5: $patch belongs to a patch; render it first".to_owned()),
        (labelled("$patch: delete"), "f:3: $patch belongs to a patch; render it first".to_owned()),
        (
            format!("{TOPIC}  config: #@ data.values.config"),
            "f:5: this is a template of ytt; render it first: ytt -f FOLDER | milena apply -".to_owned(),
        ),
        (
            format!("{TOPIC}  topicName: !env NAME"),
            "f:5: topicName has a tag for another program; render it first".to_owned(),
        ),
        (format!("{TOPIC}  config: {{a: $RETENTION}}"), placeholder("f:5: a")),
        (labelled("annotations: {strimzi.io/managed: '${M}'}"), placeholder("f:3: strimzi.io/managed")),
        (labelled("annotations: $MORE"), "f:3: annotations must be a map of fields".to_owned()),
        (
            "apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\nspec: {patches: [target: {kind: KafkaUser}]}"
                .to_owned(),
            "f:3: this Kustomization patches a topic or a user; render it first".to_owned(),
        ),
        (
            "kind: Kustomization\ncommonAnnotations: {strimzi.io/managed: 'false'}".to_owned(),
            kustomize("commonAnnotations"),
        ),
    ];
    for name in ["$TEAM-app", "$(TEAM)", "a-$team", "<path:kv/a#b>", "#{Team}#", "ENC[AES256_GCM,data:x]"] {
        cases.push((USER.replace("name: u", &format!("name: '{name}'")), placeholder("f:3: name")));
    }
    for field in
        ["patches", "components", "namePrefix", "secretGenerator", "replacements", "helmCharts", "new"]
    {
        cases.push((format!("kind: Kustomization\n{field}: [x]"), kustomize(field)));
    }
    for (text, want) in cases {
        assert_eq!(read(&text).1, [want], "{text}");
    }
}

#[test]
fn input_that_only_looks_like_a_template_is_read() {
    for text in [
        "kind: Kustomization\nnamespace: a\npatches: []\ncommonLabels: {strimzi.io/cluster: a}".to_owned(),
        format!("#@author: a\n# write to #@ team\n{TOPIC}  partitions: !!int 3"),
        TOPIC.replace(
            "name: t",
            "name: t, labels: {a: b, a: c, strimzi.io/cluster: x, strimzi.io/cluster: x}",
        ),
        format!(
            "{USER}  authorization: {{type: simple, acls: [{{resource: {{type: group, name: $Default}}, operation: Read}}]}}"
        ),
        "kind: Role\nspec: !Ref a".to_owned(),
    ] {
        assert_eq!(read(&text).1, [""; 0], "{text}");
    }
}

#[test]
fn cluster_is_not_selected_by_a_label_that_needs_rendering() {
    for (text, want) in [
        (
            TOPIC.replace("name: t", "name: t, labels: {strimzi.io/cluster: $CLUSTER}"),
            "f:3: strimzi.io/cluster has a placeholder; fill it in first".to_owned(),
        ),
        (
            "kind: Kustomization\nlabels: [pairs: {strimzi.io/cluster: test}]".to_owned(),
            format!("f:2: labels needs kustomize; {}", kustomization::ADVICE),
        ),
    ] {
        let mut findings = Findings::default();
        Manifests::of_cluster(Some("prod".to_owned())).read("f", &text, &mut findings);
        assert_eq!(Vec::from_iter(findings.mistakes.iter().map(Remark::to_string)), [want]);
    }
}

#[test]
fn status_and_metadata_of_an_export_count() {
    assert_eq!(
        read(&format!("{TOPIC}status: {{topicName: old}}")).1,
        ["f:5: topicName is old in status, and Kafka cannot rename a topic to t"]
    );
    assert_eq!(read(&format!("{TOPIC}status: {{topicName: t}}")).0.topics.len(), 1);
    let (deleted, _) = read(&TOPIC.replace("name: t", "name: t, deletionTimestamp: '2026-01-31T12:00:00Z'"));
    assert_eq!((deleted.topics.len(), deleted.paused_topics), (0, ["t".to_owned()].into()));

    let secret = |name: &str| {
        format!("---\nkind: Secret\nmetadata: {{name: {name}}}\nstringData: {{password: of-{name}}}\n")
    };
    let user = format!("{USER}  authentication: {{type: scram-sha-512}}\nstatus: {{secret: kafka-u}}\n");
    let (manifests, _) = read(&(user + &secret("u") + &secret("kafka-u")));
    assert_eq!(
        manifests.password(manifests.users["u"].secret.as_ref().unwrap()),
        Ok(Some("of-kafka-u".into()))
    );
}

#[test]
fn aliases_neither_multiply_nor_nest_without_bound() {
    let chain = |count: usize| -> String {
        let link = |at: usize| format!("k{at}: &a{at} [*a{0}, *a{0}]\n", at - 1);
        format!("k0: &a0 x\n{}", (1..count).map(link).collect::<String>())
    };
    assert_eq!(read(&chain(100)).1, [""; 0]);
    assert_eq!(read(&chain(1_000)).1, ["f:257: values are nested more than 256 deep"]);
}

#[test]
fn passwords_come_from_the_secret_of_the_users_namespace() {
    const UNFILLED: &str = "f:9: password has a placeholder; fill it in first, or give the password in data";
    let user = format!("{USER}  authentication: {{type: scram-sha-512}}\n")
        .replace("name: u", "name: u, namespace: a");
    for (secret, want) in [
        ("metadata: {name: u}\ndata: {password: cHcK}", Ok(Some("pw"))),
        ("metadata: {name: u, namespace: a}\nstringData: {password: 007}", Ok(Some("007"))),
        ("metadata: {name: u, namespace: b}\nstringData: {password: pw}", Ok(None)),
        (
            "metadata: {name: u}\ndata: {password: hunter22}",
            Err("f:9: password is not a text in base64; plain text belongs in stringData"),
        ),
        ("metadata: {name: u}\nstringData: {password: '$x${9!}(('}", Ok(Some("$x${9!}(("))),
        (
            "metadata: {name: u, annotations: {avp.kubernetes.io/path: kv}}\nstringData: {password: <pw>}",
            Err(UNFILLED),
        ),
        (
            "metadata: {name: u}\ndata: {password: PHBhdGg6YSNiPg==}",
            Err("f:9: password has a placeholder; fill it in first"),
        ),
        ("metadata: {name: u}\nstringData: {password: $PASSWORD}", Err(UNFILLED)),
        ("metadata: {name: u}\nstringData: {password: 'a-${PW}'}", Err(UNFILLED)),
        ("metadata: {name: u}\nstringData: {password: '{{ .Values.pw | quote }}'}", Err(UNFILLED)),
        ("metadata: {name: u}\nstringData: {password: '<path:kv/u#pw>'}", Err(UNFILLED)),
        (
            "metadata: {name: u}\nstringData: {password: !vault abc}",
            Err("f:9: password has a tag for another program; render it first"),
        ),
        ("metadata: {name: u}\nstringData: {password: ''}", Err("f:5: key password of Secret u is empty")),
        (
            "metadata: {name: u}\nstringData: {password: 'ENC[..]'}\nsops: {}",
            Err("f:7: the Secret is encrypted; decrypt it first: sops -d FILE | milena apply - ..."),
        ),
    ] {
        let (manifests, _) = read(&format!("{user}---\nkind: Secret\n{secret}"));
        let found = manifests.password(manifests.users["u"].secret.as_ref().unwrap());
        let want = want.map(|it| it.map(Into::into)).map_err(str::to_owned);
        assert_eq!(found.map_err(|it| it.to_string()), want, "{secret}");
    }
}

proptest! {
    #[test]
    fn any_text_is_read_or_refused_at_one_of_its_lines(
        head in prop::sample::select(vec![TOPIC, USER, "kind: List\nitems:\n"]),
        words in prop::collection::vec(prop::sample::select(vec![
            "\n", "\n  ", "\n    ", "- ", ": ", "[", "]", "{", "}", ", ", "&a ", "*a", "<<", "'", "---", "? ", "!!str ", "1",
            "config", "partitions", "quotas", "authorization", "acls", "type", "simple", "resource", "é",
        ]), 0..24),
    ) {
        let text = format!("{head}  {}", words.concat());
        let mut findings = Findings::default();
        Manifests::default().read("f", &text, &mut findings);
        for mistake in findings.mistakes {
            prop_assert!((1..=text.lines().count() + 1).contains(&mistake.place.unwrap().line));
        }
    }
}
