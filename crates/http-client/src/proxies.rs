//! Which proxy leads to a server, by Java's system properties or by the usual variables.

use std::sync::OnceLock;

use hyper::Uri;
use hyper::header::HeaderValue;
use hyper_util::client::proxy::matcher::Matcher;

use crate::FetchError;
use crate::address::{Origin, Url};

static INSTALLED: OnceLock<Proxies> = OnceLock::new();

/// The proxies that the environment names. A variable may contain a password, so it has no `Debug`.
#[derive(Default)]
pub struct Proxies {
    http: Option<Given>,
    https: Option<Given>,
    /// `http.nonProxyHosts`, which Java uses for both schemes.
    direct_hosts: Option<String>,
}

struct Given {
    /// The property or variable.
    name: String,
    address: String,
    /// Hosts that are reached directly, in the form of `no_proxy`.
    exceptions: String,
}

/// The proxy for one server.
pub(crate) struct Proxy {
    /// The property or variable that names it.
    pub name: String,
    pub origin: Origin,
    pub authorization: Option<HeaderValue>,
}

impl Proxies {
    /// Reads Java's system properties, and the variables for a scheme that has none of them.
    pub fn read<'a>(
        property: impl Fn(&str) -> Option<&'a str>,
        variable: impl Fn(&str) -> Option<&'a str>,
    ) -> Self {
        let is_set = |value: &&str| !value.trim().is_empty();
        let in_any_case = |name: &str| {
            let names = [name.to_owned(), name.to_ascii_uppercase()];
            names.into_iter().find_map(|name| Some((variable(&name).filter(is_set)?.trim(), name)))
        };
        let of_java = |prefix: &str, usual_port| {
            let host = property(&format!("{prefix}Host")).filter(is_set)?;
            let port = property(&format!("{prefix}Port")).filter(is_set).unwrap_or(usual_port);
            let is_bare_ipv6 = host.parse::<std::net::Ipv6Addr>().is_ok();
            let address = if is_bare_ipv6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
            Some(Given { name: format!("-D{prefix}Host"), address, exceptions: String::new() })
        };
        let given = |scheme: &str, usual_port| {
            let java =
                of_java(&format!("{scheme}.proxy"), usual_port).or_else(|| of_java("proxy", usual_port));
            java.or_else(|| {
                let (address, name) = in_any_case(&format!("{scheme}_proxy"))?;
                let exceptions = in_any_case("no_proxy").unwrap_or_default().0.to_owned();
                Some(Given { name, address: address.to_owned(), exceptions })
            })
        };
        Self {
            http: given("http", "80"),
            https: given("https", "443"),
            direct_hosts: property("http.nonProxyHosts").map(str::to_ascii_lowercase),
        }
    }

    /// Makes them the proxies of this process, unless it has used others. Without this call it has none.
    pub fn install(self) {
        let _ = INSTALLED.set(self);
    }

    pub(crate) fn installed() -> &'static Self {
        INSTALLED.get_or_init(Self::default)
    }

    /// `None` for a server that is reached directly.
    pub(crate) fn to(&self, server: &Origin) -> Result<Option<Proxy>, FetchError> {
        let given = if server.is_encrypted { &self.https } else { &self.http };
        let Some(given) = given.as_ref().filter(|it| !self.is_direct(server, &it.exceptions)) else {
            return Ok(None);
        };
        let unusable = || FetchError::Proxy {
            proxy: given.name.clone(),
            reason: "its address must have the form http://HOST:PORT".to_owned(),
        };
        let matcher = Matcher::builder().all(&given.address).build_strict().map_err(|_| unusable())?;
        let found = matcher.intercept(&Uri::from_static("http://any/")).ok_or_else(unusable)?;
        let url = Url::parse(&found.uri().to_string()).filter(|it| !it.origin.is_encrypted);
        let (origin, authorization) = (url.ok_or_else(unusable)?.origin, found.basic_auth().cloned());
        Ok(Some(Proxy { name: given.name.clone(), origin, authorization }))
    }

    fn is_direct(&self, server: &Origin, exceptions: &str) -> bool {
        let (patterns, host) = (self.direct_hosts.as_deref(), server.bracketed_host());
        // As in Java, only a list that is set to nothing sends this machine's own addresses to the proxy.
        (server.is_loopback() && patterns != Some(""))
            || patterns.unwrap_or_default().split('|').any(|pattern| fits(pattern.trim(), &host))
            || is_excepted(server, exceptions)
    }
}

/// Whether a host fits a pattern of Java, which may begin and end with `*`.
fn fits(pattern: &str, host: &str) -> bool {
    let fixed = pattern.trim_matches('*');
    match (pattern.starts_with('*'), pattern.ends_with('*')) {
        (true, true) => host.contains(fixed),
        (true, false) => host.ends_with(fixed),
        (false, true) => host.starts_with(fixed),
        (false, false) => host == fixed,
    }
}

/// Whether `no_proxy` names a server: by domain, address or network, with or without its port.
fn is_excepted(server: &Origin, exceptions: &str) -> bool {
    let port = format!(":{}", server.port);
    let entries = exceptions.split([',', ' ']).map(|it| it.strip_suffix(&port).unwrap_or(it));
    let entries: Vec<_> =
        entries.map(|it| it.strip_prefix("*.").unwrap_or(it).trim_matches(['[', ']'])).collect();
    let matcher = Matcher::builder().all("proxy").no(entries.join(",")).build_lossy();
    entries.contains(&"*")
        || format!("http://{server}/").parse().is_ok_and(|it| matcher.intercept(&it).is_none())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Proxies from words such as `-Dhttp.proxyHost=p` and `http_proxy=p`.
    pub(crate) fn read(words: &str) -> Proxies {
        let find = |name: &str| words.split(' ').find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
        Proxies::read(|name| find(&format!("-D{name}")), find)
    }

    #[test]
    fn properties_come_before_variables_and_each_has_exceptions() {
        let java = "-Dhttps.proxyHost=p -Dhttps.proxyPort=3128 -Dhttp.nonProxyHosts=*.Corp|10.*|id";
        let usual = "HTTPS_PROXY=http://v:8080/ no_proxy=.corp,*.lan,10.0.0.0/8,id:8443,::2";
        let unusable = "the proxy of https_proxy: its address must have the form http://HOST:PORT";
        for (words, server, want) in [
            ("", "https://id.example", "direct"),
            (java, "https://id.example", "p:3128"),
            (java, "http://id.example", "direct"),
            (java, "https://ID.corp", "direct"),
            (java, "https://id.corp.example", "p:3128"),
            (java, "https://10.1.2.3", "direct"),
            (java, "https://id", "direct"),
            (java, "https://localhost", "direct"),
            (java, "https://[::1]", "direct"),
            ("-Dhttps.proxyHost=p -Dhttp.nonProxyHosts=", "https://localhost", "p:443"),
            ("-Dhttp.proxyHost=::2", "http://id", "[::2]:80"),
            ("-DproxyHost=p -DproxyPort=1", "https://id", "p:1"),
            ("-Dhttps.proxyHost=p https_proxy=v no_proxy=id", "https://id", "p:443"),
            (usual, "https://id.example", "v:8080"),
            (usual, "http://id.example", "direct"),
            (usual, "https://id.corp", "direct"),
            (usual, "https://idcorp", "v:8080"),
            (usual, "https://id.lan", "direct"),
            (usual, "https://10.1.2.3", "direct"),
            (usual, "https://[::2]", "direct"),
            (usual, "https://id:8443", "direct"),
            (usual, "https://id", "v:8080"),
            (usual, "https://127.0.0.1", "direct"),
            ("https_proxy=v:1 HTTPS_PROXY=w:2", "https://id", "v:1"),
            ("https_proxy=v NO_PROXY=*", "https://10.1.2.3", "direct"),
            ("https_proxy=v -Dhttp.nonProxyHosts=id", "https://id", "direct"),
            ("https_proxy=socks5://a:secret@v:1", "https://id", unusable),
            ("https_proxy=https://v:1", "https://id", unusable),
            ("https_proxy=socks5://v:1 no_proxy=id", "https://id", "direct"),
        ] {
            let found = match read(words).to(&Url::parse(server).unwrap().origin) {
                Ok(proxy) => proxy.map_or("direct".to_owned(), |it| it.origin.to_string()),
                Err(error) => error.to_string(),
            };
            assert_eq!(found, want, "{words} to {server}");
        }
    }
}
