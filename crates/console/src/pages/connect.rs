//! How do I connect my program? Each snippet writes one record to this cluster, and reads the password from the
//! variable `KAFKA_PASSWORD`.

use std::time::Duration;

use maud::html;
use milena_registry_client::{Entry, Format, RecordPart, subject_path};

use crate::connections::address;
use crate::html::{Screen, Tone, code, notice, tabs};
use crate::visit::{Visit, quoted};

/// Longest wait for the topic's schema.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(3);

/// What a snippet needs to know.
struct SnippetFacts<'a> {
    servers: String,
    topic: &'a str,
    user: &'a str,
    is_encrypted: bool,
    mechanism: Option<&'a str>,
    /// The format of the topic's schema, and the address of its registry.
    schema: Option<(Format, &'a str)>,
    /// Whether that registry takes the cluster's logins.
    has_own_registry: bool,
}

type Snippet = fn(&SnippetFacts<'_>) -> String;

const LANGUAGES: [(&str, Snippet); 6] = [
    ("Python", python),
    ("Java", java),
    ("Go", go),
    ("Node.js", node),
    ("kcat", kcat),
    ("client.properties", properties),
];

pub(crate) async fn page(visit: &Visit<'_>) -> Screen {
    let (params, endpoints) = (visit.params, &visit.site.options.endpoints);
    // A program on the viewer's machine probably reaches the listener on the host that the browser reaches.
    let nearby = endpoints.iter().position(|it| it.address.starts_with(&(visit.asked.host().0 + ":")));
    let chosen = endpoints.iter().position(|it| it.name == params.text("listener")).or(nearby).unwrap_or(0);
    let brokers: Vec<_> = visit.members.brokers.iter().take(5).map(|it| address(&it.host, it.port)).collect();
    // A link must not be able to put code into a snippet.
    let is_name = |text: &&str| {
        !text.is_empty() && text.chars().all(|it| it.is_ascii_alphanumeric() || "._-@".contains(it))
    };
    let accepted = visit.client.options().security.login.as_ref().filter(|_| chosen == 0);
    let format = match params.given("topic").filter(is_name) {
        Some(topic) => format_of(visit, topic).await,
        None => Ok(None),
    };
    let registry =
        visit.site.options.registry.as_ref().map(|it| &*it.url).or(visit.site.registry_url.as_deref());
    let facts = SnippetFacts {
        schema: format.clone().ok().flatten().map(|it| (it, registry.unwrap_or("http://REGISTRY:8081"))),
        has_own_registry: visit.has_own_registry(),
        servers: if chosen == 0 { brokers.join(",") } else { endpoints[chosen].address.clone() },
        topic: params.given("topic").filter(is_name).unwrap_or("greetings"),
        user: Some(&*visit.session.user).filter(is_name).unwrap_or("USER"),
        is_encrypted: endpoints[chosen].is_encrypted,
        mechanism: accepted.map(|it| it.mechanism().name()).or(endpoints[chosen].mechanism.as_deref()),
    };
    let (language, snippet) =
        LANGUAGES.into_iter().find(|it| it.0 == params.text("language")).unwrap_or(LANGUAGES[0]);
    let listeners: Vec<_> = endpoints
        .iter()
        .enumerate()
        .map(|(at, it)| (&*it.name, visit.asked.with(&[("listener", &it.name)]), at == chosen))
        .collect();
    let body = html! {
        @if listeners.len() > 1 { (tabs("Listeners", &listeners)) }
        h2 { "Bootstrap servers" }
        (code(&facts.servers))
        p.muted {
            "The security protocol is " (facts.protocol()) "."
            @if let Some(mechanism) = facts.mechanism { " Login by " (mechanism) "; put the password into the variable KAFKA_PASSWORD." }
            @if facts.is_encrypted { " ca.pem is the certificate of the authority that has signed those of the brokers." }
        }
        @if let Some((_, url)) = facts.schema {
            h2 { "Schema registry" }
            (code(url))
            @if facts.has_own_registry { p.muted { "If that port is closed, set milena.registry.listener." } }
        }
        h2 { "Write a first record" }
        @if let Err(why) = &format { (notice(Tone::Warning, &format!("this topic may have a schema, which this code does not use: {why}"))) }
        @if let Some((format, _)) = facts.schema.filter(|_| !["Python", "client.properties"].contains(&language)) {
            (notice(Tone::Warning, &format!("consumers of this topic expect {}: replace \"hello\" by a value that a serializer has encoded with this registry, as the code for Python does", format.name())))
        }
        @if facts.mechanism == Some("OAUTHBEARER") { (notice(Tone::Warning, "this listener takes tokens: replace user and password by the settings of your identity provider")) }
        (tabs("Languages", &LANGUAGES.map(|(name, _)| (name, visit.asked.with(&[("language", name)]), name == language))))
        div id="snippet" { (code(&snippet(&facts))) }
    };
    Screen::new("Connect a program", body)
}

/// The format of the schema of a topic's values, if they have one.
async fn format_of(visit: &Visit<'_>, topic: &str) -> Result<Option<Format>, String> {
    let path = subject_path("/subjects", &RecordPart::Value.subject(topic)) + "/versions/latest";
    let found = tokio::time::timeout(REGISTRY_TIMEOUT, visit.registry().find::<Entry>(&path)).await;
    let found = found.map_err(|_| "the registry does not answer in time")?.map_err(|it| it.message)?;
    Ok(found.and_then(|it| Format::named(it.format())))
}

impl SnippetFacts<'_> {
    fn protocol(&self) -> String {
        [
            if self.mechanism.is_some() { "SASL_" } else { "" },
            if self.is_encrypted { "SSL" } else { "PLAINTEXT" },
        ]
        .concat()
    }

    /// A line for each setting but the password, for Java or else for librdkafka.
    fn settings(&self, is_java: bool, line: fn(&str, &str) -> String) -> String {
        let protocol = self.protocol();
        let all = [
            ("bootstrap.servers", Some(&*self.servers)),
            ("security.protocol", Some(&*protocol).filter(|it| *it != "PLAINTEXT")),
            ("ssl.truststore.type", (self.is_encrypted && is_java).then_some("PEM")),
            (
                if is_java { "ssl.truststore.location" } else { "ssl.ca.location" },
                self.is_encrypted.then_some("ca.pem"),
            ),
            ("schema.registry.url", self.schema.filter(|_| is_java).map(|it| it.1)),
            ("sasl.mechanism", self.mechanism),
            ("sasl.username", (self.mechanism.is_some() && !is_java).then_some(self.user)),
        ];
        all.into_iter().filter_map(|(name, value)| Some(line(name, value?))).collect()
    }

    fn if_login(&self, text: &str) -> String {
        self.mechanism.map(|_| text.to_owned()).unwrap_or_default()
    }

    fn if_encrypted<'a>(&self, text: &'a str) -> &'a str {
        if self.is_encrypted { text } else { "" }
    }

    fn jaas(&self, password: &str) -> String {
        let module = if self.mechanism == Some("PLAIN") { "plain.Plain" } else { "scram.Scram" };
        format!(
            "org.apache.kafka.common.security.{module}LoginModule required username='{}' password='{password}';",
            self.user
        )
    }

    fn server_list(&self) -> String {
        self.servers.split(',').map(|it| format!("{it:?}")).collect::<Vec<_>>().join(", ")
    }
}

fn python(it: &SnippetFacts<'_>) -> String {
    let (imports, topic) = (it.if_login("import os\n"), it.topic);
    let settings = it.settings(false, |name, value| format!("    {name:?}: {value:?},\n"))
        + &it.if_login("    \"sasl.password\": os.environ[\"KAFKA_PASSWORD\"],\n");
    let Some((format, url)) = it.schema else {
        return format!(
            include_str!("../../snippets/python.txt"),
            imports = imports,
            settings = settings,
            topic = topic
        );
    };
    let latest = format!("schema = registry.get_latest_version(\"{topic}-value\").schema");
    let generated =
        "from your_file_pb2 import YourMessage as schema  # made by protoc\nvalue = schema(**value)";
    let (module, class, argument, schema) = match format {
        Format::Avro => ("avro", "AvroSerializer", "schema_str", &*latest),
        Format::Json => ("json_schema", "JSONSerializer", "schema_str", &*latest),
        Format::Protobuf => ("protobuf", "ProtobufSerializer", "msg_type", generated),
    };
    let login = format!(r#", "basic.auth.user.info": "{}:" + os.environ["KAFKA_PASSWORD"]"#, it.user);
    format!(
        include_str!("../../snippets/python_schema.txt"),
        extra = format.name().to_lowercase(),
        login = it.if_login(if it.has_own_registry { &login } else { "" }),
        imports = imports,
        module = module,
        class = class,
        url = url,
        schema = schema,
        argument = argument,
        settings = settings,
        topic = topic
    )
}

fn java(it: &SnippetFacts<'_>) -> String {
    let login = format!(
        "        settings.put(\"sasl.jaas.config\", \"{}\");\n",
        it.jaas("\" + System.getenv(\"KAFKA_PASSWORD\") + \"")
    );
    let settings = it.settings(true, |name, value| format!("        settings.put({name:?}, {value:?});\n"))
        + &it.if_login(&login);
    format!(include_str!("../../snippets/java.txt"), settings = settings, topic = it.topic)
}

fn go(it: &SnippetFacts<'_>) -> String {
    let (package, hash) = match it.mechanism.and_then(|it| it.strip_prefix("SCRAM-SHA-")) {
        Some(bits) => ("scram", format!("Sha{bits}")),
        None => ("plain", String::new()),
    };
    let login = format!(
        "\t\tkgo.SASL({package}.Auth{{User: {:?}, Pass: os.Getenv(\"KAFKA_PASSWORD\")}}.As{hash}Mechanism()),\n",
        it.user
    );
    format!(
        include_str!("../../snippets/go.txt"),
        imports = it.if_login(&format!("\t\"github.com/twmb/franz-go/pkg/sasl/{package}\"\n\t\"os\"\n")),
        servers = it.server_list(),
        options =
            it.if_login(&login) + it.if_encrypted("\t\tkgo.DialTLS(), // run with SSL_CERT_FILE=ca.pem\n"),
        topic = it.topic,
    )
}

fn node(it: &SnippetFacts<'_>) -> String {
    let mechanism = it.mechanism.unwrap_or_default().to_lowercase();
    let login = format!(
        "  sasl: {{ mechanism: {mechanism:?}, username: {:?}, password: process.env.KAFKA_PASSWORD }},\n",
        it.user
    );
    let options =
        it.if_login(&login) + it.if_encrypted("  ssl: { ca: require(\"fs\").readFileSync(\"ca.pem\") },\n");
    format!(
        include_str!("../../snippets/node.txt"),
        servers = it.server_list(),
        options = options,
        topic = it.topic
    )
}

fn kcat(it: &SnippetFacts<'_>) -> String {
    let settings = it.settings(false, |name, value| format!(" \\\n  -X {name}={}", quoted(value)));
    format!(
        "echo hello | kcat -P -t {}{settings}{}",
        it.topic,
        it.if_login(" \\\n  -X sasl.password=\"$KAFKA_PASSWORD\"")
    )
}

fn properties(it: &SnippetFacts<'_>) -> String {
    it.settings(true, |name, value| format!("{name}={value}\n"))
        + &it.if_login(&format!("sasl.jaas.config={}\n", it.jaas("PASSWORD")))
}
