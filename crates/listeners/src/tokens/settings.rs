//! What the settings say about the tokens that a listener accepts.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use milena_config::BrokerConfig;
use milena_config::listeners::Listener;
use milena_http_client::{Document, InvalidAddress, Unencrypted};
use milena_security::jaas::{JaasModule, ModuleKind};
use milena_security::{ClaimPath, TokenRules};
use milena_tls::Settings;
use tokio::sync::{Notify, watch};

use super::names::{GROUP_PREFIX, Prefix, USER_PREFIX};
use super::options::{self, Options};
use super::{Bearer, FILE_INTERVAL, Tokens};
use crate::sasl_settings::SaslError;

const ADDRESS: &str = "sasl.oauthbearer.jwks.endpoint.url";
const GROUPS: &str = "milena.oauthbearer.groups.claim";
const SUBJECT: &str = "sasl.oauthbearer.sub.claim.name";
/// Shortest time between two regular fetches.
const MIN_REFRESH: Duration = Duration::from_secs(1);
/// Strimzi's default of the time between two fetches.
const STRIMZI_REFRESH: Duration = Duration::from_secs(300);
/// Longest time between two fetches, whatever the settings say.
const MAX_PAUSE: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// Shortest pause after a fetch that failed.
const MIN_RETRY: Duration = Duration::from_millis(10);

/// The settings do not say which tokens are accepted.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// Kafka would accept tokens that are not signed.
    #[error(
        "listener {0} accepts OAUTHBEARER, but nothing says whose tokens; add the address of the keys that sign them: \
         {ADDRESS}=https://HOST/PATH"
    )]
    NoKeys(String),
    /// The address of the key set, or the truststore for its server.
    #[error("{setting}: {source}")]
    Address {
        setting: String,
        /// What is wrong.
        source: Box<InvalidAddress>,
    },
    /// The settings demand a check of the issuer, and name none.
    #[error("{0} is false, but no issuer is named; add sasl.oauthbearer.expected.issuer")]
    NoIssuer(String),
    /// Not a number, or a negative one.
    #[error("{setting}={value:?}: expected a number that is not negative")]
    Number { setting: String, value: String },
}

impl Tokens {
    /// Whether tokens that were issued for other services are accepted.
    pub(crate) fn allows_any_audience(&self) -> bool {
        self.allows_unverified_audience && self.rules.audiences.is_empty()
    }

    /// Refuses listeners that may take the same token, but would find different groups in it. A member of a denied
    /// group would get in at one of them.
    pub(crate) fn check_together(all: &[Arc<Self>]) -> Result<(), SaslError> {
        for (one, other) in all.iter().flat_map(|one| all.iter().map(move |other| (one, other))) {
            let issuers = one.rules.issuer.as_ref().zip(other.rules.issuer.as_ref());
            let differ = one.claim_rules.groups != other.claim_rules.groups
                || (one.reads_groups() && one.group_prefix.text() != other.group_prefix.text());
            if differ && issuers.is_none_or(|(a, b)| a == b) {
                let why = format!(
                    "they may take the same token but do not read the same groups, so an ACL that denies a group \
                     would not hold; give both the same {GROUPS} and {GROUP_PREFIX}, or each its own \
                     sasl.oauthbearer.expected.issuer"
                );
                let from = format!("listeners {} and {}", one.listener, other.listener);
                return Err(SaslError::Jaas { from, source: why.into() });
            }
        }
        Ok(())
    }

    /// What `listener` accepts. `modules` are its login modules, whose `ssl.` options are for the server with the keys.
    pub(crate) fn load(
        config: &BrokerConfig,
        listener: &Listener,
        modules: &[JaasModule],
    ) -> Result<Arc<Self>, SaslError> {
        let find = Find { config, listener };
        let module = modules.iter().find(|it| it.kind() == Some(ModuleKind::OAuthBearer));
        let handler = find.text("sasl.server.callback.handler.class").map(|it| it.1);
        let options = Options::new(config, listener, module, handler)?;
        let Some((setting, address)) = find.or_option(ADDRESS, options::KEYS, options.text(options::KEYS))
        else {
            return Err(TokenError::NoKeys(listener.name.clone()).into());
        };
        let tls = Settings::collect(|key| {
            let given =
                |name: String| Some((format!("{name} of OAuthBearerLoginModule"), options.given(&name)?));
            given(key.to_owned()).or_else(|| given(format!("oauth.{key}")))
        });
        let allows_http = config.oauthbearer_allow_http() || config.java_properties().allows_url(&address);
        let unencrypted = if allows_http { Unencrypted::Anywhere } else { Unencrypted::Loopback };
        let document = Document::new(&address, &tls, unencrypted);
        let document =
            document.map_err(|source| TokenError::Address { setting, source: Box::new(source) })?;
        let ms = |key, default| find.number(key, default).map(Duration::from_millis);
        let expiry = options.seconds("oauth.jwks.expiry.seconds")?;
        let refresh = find.refresh(&options)?.min(expiry.unwrap_or(MAX_PAUSE));
        let first = ms(
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
            config.sasl_oauthbearer_jwks_endpoint_retry_backoff_ms(),
        )?;
        let longest = ms(
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
            config.sasl_oauthbearer_jwks_endpoint_retry_backoff_max_ms(),
        )?;
        let refresh = if document.is_file() { refresh.min(FILE_INTERVAL) } else { refresh };
        let groups = find.or_option(GROUPS, options::GROUPS, options.text(options::GROUPS));
        let (rules, user_prefix, group_prefix) =
            (find.rules(&options)?, find.prefix(USER_PREFIX), find.prefix(GROUP_PREFIX));
        let mut claim_rules = options.claim_rules(groups, find.is_own(SUBJECT))?;
        if claim_rules.names.is_empty() {
            claim_rules.names.push((ClaimPath::named(&rules.subject_claim), String::new()));
        }
        claim_rules.names.iter_mut().for_each(|(_, own)| own.insert_str(0, user_prefix.text()));
        claim_rules.group_prefix = group_prefix.text().to_owned();
        Ok(Arc::new(Self {
            listener: listener.name.clone(),
            address,
            document,
            provider: (tls, unencrypted),
            bearer: options
                .text("oauth.server.bearer.token.location")
                .map(Bearer::File)
                .or_else(|| Some(Bearer::Given(options.text("oauth.server.bearer.token")?.into()))),
            rules,
            claim_rules,
            user_prefix,
            group_prefix,
            // Strimzi checks no audience unless it is told to.
            allows_unverified_audience: find
                .text("sasl.oauthbearer.allow.unverified.audience")
                .map_or(options.text(options::KEYS).is_some(), |(_, it)| it.eq_ignore_ascii_case("true")),
            refresh: refresh.clamp(MIN_REFRESH, MAX_PAUSE),
            expiry,
            retry: (first.clamp(MIN_RETRY, MAX_PAUSE), longest.clamp(MIN_RETRY, MAX_PAUSE)),
            keys: ArcSwap::default(),
            state: Mutex::default(),
            asked: Notify::new(),
            fetched: watch::Sender::new(0),
        }))
    }
}

/// Finds settings of a listener, which can have values of its own, and others for this mechanism alone.
struct Find<'a> {
    config: &'a BrokerConfig,
    listener: &'a Listener,
}

impl<'a> Find<'a> {
    /// Name and value; nothing if it is empty.
    fn text(&self, key: &str) -> Option<(String, &'a str)> {
        let find = |key: &str| self.config.of_listener(&self.listener.name, key);
        let (name, value) = find(&format!("oauthbearer.{key}")).or_else(|| find(key))?;
        Some((name, value.trim())).filter(|(_, value)| !value.is_empty())
    }

    /// Whether the listener has a value of its own.
    fn is_own(&self, key: &str) -> bool {
        self.text(key).is_some_and(|(name, _)| name.starts_with("listener.name."))
    }

    fn prefix(&self, key: &str) -> Prefix {
        match self.text(key) {
            None => Prefix::Unset,
            Some((_, "-")) => Prefix::Declined { by_listener: self.is_own(key) },
            Some((_, text)) => Prefix::Text(text.to_owned()),
        }
    }

    /// Name and value of the listener's own setting, or else of Strimzi's option, or else of the general setting.
    fn or_option(&self, key: &str, option: &str, value: Option<String>) -> Option<(String, String)> {
        let of_option = value.filter(|_| !self.is_own(key)).map(|value| (option.to_owned(), value));
        of_option.or_else(|| self.text(key).map(|(name, value)| (name, value.to_owned())))
    }

    fn refresh(&self, options: &Options<'_>) -> Result<Duration, SaslError> {
        let key = "sasl.oauthbearer.jwks.endpoint.refresh.ms";
        let of_strimzi = options
            .seconds("oauth.jwks.refresh.seconds")?
            .or(options.text(options::KEYS).map(|_| STRIMZI_REFRESH));
        let of_kafka = self.number(key, self.config.sasl_oauthbearer_jwks_endpoint_refresh_ms())?;
        Ok(of_strimzi.filter(|_| !self.is_own(key)).unwrap_or(Duration::from_millis(of_kafka)))
    }

    fn number(&self, key: &str, default: i64) -> Result<u64, TokenError> {
        let Some((setting, value)) = self.text(key) else { return Ok(default.max(0) as u64) };
        value.parse().map_err(|_| TokenError::Number { setting, value: value.to_owned() })
    }

    fn rules(&self, options: &Options<'_>) -> Result<TokenRules, SaslError> {
        let text = |key| self.text(key).map(|(_, value)| value.to_owned());
        let audiences = self
            .or_option("sasl.oauthbearer.expected.audience", "", options.audience()?)
            .unwrap_or_default()
            .1;
        let audiences = audiences.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned);
        let skew = self.config.sasl_oauthbearer_clock_skew_seconds();
        let skew = self.number("sasl.oauthbearer.clock.skew.seconds", skew.into())?;
        let issuer = self
            .or_option("sasl.oauthbearer.expected.issuer", "", options.text(options::ISSUER))
            .map(|it| it.1);
        if issuer.is_none() && options.is_on("oauth.check.issuer", options.text(options::KEYS).is_some())? {
            return Err(
                options.error(options::ISSUER, "it is missing; add it, or set oauth.check.issuer to false")
            );
        }
        // Kafka 4.4 also refuses if the setting is absent. That would stop brokers whose settings have worked so far.
        if let Some((setting, value)) = self.text("sasl.oauthbearer.allow.unverified.issuer")
            && !value.eq_ignore_ascii_case("true")
            && issuer.is_none()
        {
            return Err(TokenError::NoIssuer(setting).into());
        }
        Ok(TokenRules {
            audiences: audiences.collect(),
            issuer,
            clock_skew: Duration::from_secs(skew),
            subject_claim: text(SUBJECT)
                .unwrap_or_else(|| self.config.sasl_oauthbearer_sub_claim_name().to_owned()),
            scope_claim: text("sasl.oauthbearer.scope.claim.name")
                .unwrap_or_else(|| self.config.sasl_oauthbearer_scope_claim_name().to_owned()),
        })
    }
}
