//! Where a client gets its token for OAUTHBEARER: a file, or a server that gives one for a secret (RFC 6749, 4.4).

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use milena_http_client::{ALLOW_HTTP, Document, Unencrypted};
use milena_security::jaas::JaasModule;
use milena_security::{Secret, TokenExtension};
use milena_tls::Settings;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::InvalidSecurity;

const ADDRESS: &str = "sasl.oauthbearer.token.endpoint.url";
/// For how long further connections use the same token. Servers limit how often they are asked.
const REUSED_FOR: Duration = Duration::from_secs(30);

/// Where a client gets its token.
#[derive(Clone, Debug)]
pub(super) struct TokenSource {
    address: String,
    document: Document,
    /// Header and form of the request. They contain the secret. A file needs none.
    request: Option<(Secret, String)>,
    /// The options `extension_NAME` of the login module.
    pub extensions: Vec<TokenExtension>,
    last: Arc<Mutex<Option<(Instant, Secret)>>>,
}

impl TokenSource {
    /// Reads the settings of Kafka's Java clients. Values that are not in `sasl.jaas.config` come from separate
    /// settings.
    pub fn new<'a>(
        value: &impl Fn(&str) -> Option<&'a str>,
        module: Option<&JaasModule>,
    ) -> Result<Self, InvalidSecurity> {
        let address = value(ADDRESS).ok_or(InvalidSecurity::NoToken)?;
        let option = |name: &str| {
            let value = module?.options.get(name).filter(|it| !it.expose().is_empty())?;
            Some(String::from_utf8_lossy(value.expose()).into_owned())
        };
        let tls = Settings::collect(|key| Some((format!("{key} in sasl.jaas.config"), option(key)?)));
        let is_on = |setting| match value(setting) {
            None => Ok(false),
            Some(text) => text.to_ascii_lowercase().parse().map_err(|_| InvalidSecurity::Boolean(setting)),
        };
        let unencrypted = if is_on(ALLOW_HTTP)? { Unencrypted::Anywhere } else { Unencrypted::Loopback };
        let document = Document::new(address, &tls, unencrypted)?;
        let request = if document.is_file() {
            None
        } else {
            let find = |setting: &str, name| value(setting).map(str::to_owned).or_else(|| option(name));
            let needed = |setting, name| find(setting, name).ok_or(InvalidSecurity::NoOption(name));
            let id = needed("sasl.oauthbearer.client.credentials.client.id", "clientId")?;
            let secret = needed("sasl.oauthbearer.client.credentials.client.secret", "clientSecret")?;
            let scope = find("sasl.oauthbearer.scope", "scope");
            let scope = scope.map_or(String::new(), |scope| format!("&scope={}", form_encoded(&scope)));
            // RFC 6749 asks for the encoding, but many providers do not undo it.
            let encode =
                if is_on("sasl.oauthbearer.header.urlencode")? { form_encoded } else { str::to_owned };
            let login = format!("{}:{}", encode(id.trim()), encode(secret.trim()));
            let authorization = format!("Basic {}", STANDARD.encode(login));
            Some((authorization.into(), format!("grant_type=client_credentials{scope}")))
        };
        let extensions = module.map(extensions).transpose()?.unwrap_or_default();
        Ok(Self { address: address.to_owned(), document, request, extensions, last: Arc::default() })
    }

    /// The token for a new connection. The error says what is wrong.
    pub async fn token(&self) -> Result<Secret, String> {
        let mut last = self.last.lock().await;
        if let Some((_, token)) = last.as_ref().filter(|(when, _)| when.elapsed() < REUSED_FOR) {
            return Ok(token.clone());
        }
        let token = self.fetch().await.map_err(|error| format!("{}: {error}", self.address))?;
        *last = Some((Instant::now(), token.clone()));
        Ok(token)
    }

    async fn fetch(&self) -> Result<Secret, String> {
        let Some((authorization, form)) = &self.request else {
            let token = self.document.get().await.map_err(|error| error.to_string())?;
            return usable(&String::from_utf8_lossy(&token))
                .ok_or_else(|| "the file has no token".to_owned());
        };
        let authorization = String::from_utf8_lossy(authorization.expose()).into_owned();
        let answer =
            self.document.post(authorization, form.clone()).await.map_err(|error| error.to_string())?;
        token_in(&answer).ok_or_else(|| "the answer has no access_token".to_owned())
    }
}

/// As in Java's client, the id token counts where a provider sends no other.
fn token_in(answer: &[u8]) -> Option<Secret> {
    let answer: serde_json::Value = serde_json::from_slice(answer).ok()?;
    ["access_token", "id_token"].into_iter().find_map(|name| usable(answer.get(name)?.as_str()?))
}

fn extensions(module: &JaasModule) -> Result<Vec<TokenExtension>, InvalidSecurity> {
    let given =
        module.options.iter().filter_map(|(name, value)| Some((name.strip_prefix("extension_")?, value)));
    let read = |(name, value): (&str, &Secret)| {
        TokenExtension::new(name, &String::from_utf8_lossy(value.expose()))
            .ok_or_else(|| InvalidSecurity::Extension(name.to_owned()))
    };
    given.map(read).collect()
}

/// Checks that a token can be sent. Other characters would end it in the middle of the message.
fn usable(token: &str) -> Option<Secret> {
    let token = token.trim();
    (!token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic())).then(|| token.into())
}

/// Encodes a value for an HTML form.
fn form_encoded(value: &str) -> String {
    form_urlencoded::byte_serialize(value.as_bytes()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(settings: &[(&str, &'static str)], options: &str) -> Result<TokenSource, String> {
        let text =
            format!(r#"a.OAuthBearerLoginModule required clientId="a b" clientSecret="c+/" {options};"#);
        let all = [settings, &[(ADDRESS, "http://localhost/token")]].concat();
        let value = |name: &str| all.iter().find(|it| it.0 == name).map(|it| it.1);
        TokenSource::new(&value, Some(&JaasModule::from_setting(&text).unwrap())).map_err(|it| it.to_string())
    }

    #[test]
    fn id_and_secret_are_encoded_only_on_request() {
        let setting = "sasl.oauthbearer.header.urlencode";
        for (settings, want) in
            [(&[][..], "a b:c+/"), (&[(setting, "false")], "a b:c+/"), (&[(setting, "TRUE")], "a+b:c%2B%2F")]
        {
            let (authorization, _) = source(settings, "").unwrap().request.unwrap();
            assert_eq!(authorization.expose(), format!("Basic {}", STANDARD.encode(want)).as_bytes());
        }
        assert_eq!(source(&[(setting, "yes")], "").unwrap_err(), format!("{setting} must be true or false"));
    }

    #[test]
    fn id_token_counts_only_without_an_access_token() {
        for (answer, want) in [
            (r#"{"id_token":"i","access_token":"a"}"#, Some("a")),
            (r#"{"id_token":"i","access_token":""}"#, Some("i")),
            (r#"{"refresh_token":"r"}"#, None),
            ("<html>", None),
        ] {
            assert_eq!(token_in(answer.as_bytes()), want.map(Secret::from), "{answer}");
        }
    }

    #[test]
    fn extensions_come_from_the_login_module() {
        let found = source(&[], r#"extension_logicalCluster="lkc-1""#).unwrap().extensions;
        assert_eq!(found, [TokenExtension::new("logicalCluster", "lkc-1").unwrap()]);
        assert!(source(&[], r#"extension_auth="x""#).unwrap_err().contains("extension_auth cannot be sent"));
    }

    #[test]
    fn secret_goes_unencrypted_to_another_machine_only_if_allowed() {
        let address = (ADDRESS, "http://id.example/token");
        assert!(source(&[address], "").unwrap_err().contains("set milena.oauthbearer.allow.http=true"));
        assert!(source(&[address, (ALLOW_HTTP, "true")], "").is_ok());
    }
}
