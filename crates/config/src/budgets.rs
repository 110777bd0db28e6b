//! The settings `milena.budget.*`: how much a user may have, and the topics whose names begin with a prefix.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use percent_encoding::percent_decode_str;
use regex::Regex;

use crate::amounts::Amount;
use crate::{BrokerConfig, Invalid, Value};

/// The beginning of the names of these settings.
pub const PREFIX: &str = "milena.budget.";
const LOG_ONLY: &str = "milena.budget.log.only";
/// The units in a stored budget of bytes.
const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];

macro_rules! budgets {
    ($($(#[$doc:meta])+ $budget:ident $name:literal,)+) => {
        /// One of the settings.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Budget {
            $($(#[$doc])+ $budget,)+
        }

        impl Budget {
            /// All budgets.
            pub const ALL: &[Self] = &[$(Self::$budget),+];

            /// The name of its setting.
            pub fn setting(self) -> &'static str {
                match self {
                    $(Self::$budget => concat!("milena.budget.", $name),)+
                }
            }
        }
    };
}

budgets! {
    /// New producer ids of a user in an hour.
    ProducerIds "producer.ids.per.hour",
    /// New groups of a user in an hour.
    Groups "groups.per.hour",
    /// Connections of a user.
    Connections "connections",
    /// Bytes of a prefix on one broker.
    Bytes "bytes",
    /// Partitions of a prefix.
    Partitions "partitions",
    /// The names of new topics.
    TopicNames "topic.names",
    /// Most partitions of a topic.
    TopicPartitions "topic.max.partitions",
    /// Fewest replicas of a new topic.
    MinReplicas "topic.min.replicas",
    /// Most replicas of a new topic.
    MaxReplicas "topic.max.replicas",
    /// Lowest `min.insync.replicas` of a topic.
    MinInsyncReplicas "topic.min.insync.replicas",
    /// Longest `retention.ms` of a topic.
    Retention "topic.max.retention.ms",
}

impl Budget {
    /// Its name in `milena.budget.log.only` and in metrics.
    pub fn name(self) -> &'static str {
        &self.setting()[PREFIX.len()..]
    }

    /// What a refusal adds for this prefix. A team may be refused for what other teams use of `*`.
    pub fn advice_for(self, prefix: &str) -> &'static str {
        match self {
            Self::Bytes | Self::Partitions if prefix.is_empty() => {
                " All topics without a prefix of their own share this budget: give each team its own prefix."
            }
            _ => "",
        }
    }

    fn of_setting(setting: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|it| it.setting() == setting)
    }

    fn is_for_users(self) -> bool {
        matches!(self, Self::ProducerIds | Self::Groups | Self::Connections)
    }
}

/// Something that a budget does not allow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Excess {
    pub budget: Budget,
    /// The user, prefix or topic.
    pub subject: String,
    /// For the client and the log. It begins with the name of the setting.
    pub message: String,
    /// Whether it is refused. Otherwise it is only logged.
    pub is_refused: bool,
}

impl Excess {
    /// The excess behind the error message in a Kafka response, if a budget has refused.
    pub fn of_refusal(subject: &str, message: String) -> Option<Self> {
        let budget = Budget::of_setting(message.split_once(' ')?.0)?;
        Some(Self { budget, subject: subject.into(), message, is_refused: true })
    }
}

/// Limits by user or prefix. The empty name is `*`, and `None` exempts.
type Limits = BTreeMap<String, Option<u64>>;

/// The budgets that are set.
#[derive(Debug, Default)]
pub struct Budgets {
    limits: BTreeMap<Budget, Limits>,
    topic_names: Option<Regex>,
    log_only: Vec<Budget>,
}

impl Budgets {
    pub(crate) fn of(config: &BrokerConfig) -> Self {
        let lists = [
            (Budget::ProducerIds, config.budget_producer_ids()),
            (Budget::Groups, config.budget_groups()),
            (Budget::Connections, config.budget_connections()),
            (Budget::Bytes, config.budget_bytes()),
            (Budget::Partitions, config.budget_partitions()),
            (Budget::TopicPartitions, config.budget_topic_partitions()),
            (Budget::MinReplicas, config.budget_min_replicas()),
            (Budget::MaxReplicas, config.budget_max_replicas()),
            (Budget::MinInsyncReplicas, config.budget_min_insync_replicas()),
            (Budget::Retention, config.budget_retention()),
        ];
        let set = lists.into_iter().filter(|(_, list)| !list.is_empty());
        // No value is in force unless `check` has accepted it.
        Self {
            limits: set.map(|(budget, list)| (budget, limits(budget, list).unwrap_or_default())).collect(),
            topic_names: topic_names(config.budget_topic_names()).unwrap_or_default(),
            log_only: log_only(config.budget_log_only()).unwrap_or_default(),
        }
    }

    /// Whether this budget has any entry.
    pub fn has(&self, budget: Budget) -> bool {
        self.limits.contains_key(&budget) || (budget == Budget::TopicNames && self.topic_names.is_some())
    }

    /// The limit of a user, or of the address of a client without a login.
    pub fn of_user(&self, budget: Budget, user: &str) -> Option<u64> {
        let limits = self.limits.get(&budget)?;
        *limits.get(user).or_else(|| limits.get(""))?
    }

    /// The longest prefix of a topic that has an entry, and its limit.
    pub fn of_topic(&self, budget: Budget, topic: &str) -> Option<(&str, u64)> {
        // A prefix sorts before the longer ones.
        let (prefix, limit) =
            self.limits.get(&budget)?.iter().rfind(|(prefix, _)| topic.starts_with(*prefix))?;
        Some((prefix, (*limit)?))
    }

    /// The prefixes that have a limit.
    pub fn prefixes(&self, budget: Budget) -> impl Iterator<Item = (&str, u64)> {
        self.limits
            .get(&budget)
            .into_iter()
            .flatten()
            .filter_map(|(prefix, limit)| Some((&**prefix, (*limit)?)))
    }

    /// Whether a new topic may have this name.
    pub fn allows_name(&self, topic: &str) -> bool {
        self.topic_names.as_ref().is_none_or(|pattern| pattern.is_match(topic))
    }

    /// The excess if a topic had this value, or for [`Budget::Partitions`] its prefix. `u64::MAX` stands for no limit.
    pub fn topic_excess(&self, budget: Budget, topic: &str, value: u64) -> Option<Excess> {
        let is_minimum = matches!(budget, Budget::MinReplicas | Budget::MinInsyncReplicas);
        let is_beyond = |limit| if is_minimum { value < limit } else { value > limit };
        let (prefix, limit) = self.of_topic(budget, topic).filter(|it| is_beyond(it.1))?;
        let value = if value == u64::MAX { "no limit".to_owned() } else { value.to_string() };
        let owner = match budget {
            Budget::Partitions => format!("with '{topic}' they"),
            _ => format!("'{topic}'"),
        };
        let rest = format!("is {limit} for the topics {prefix}*, and {owner} would have {value}.");
        Some(self.excess(budget, topic, &(rest + budget.advice_for(prefix))))
    }

    /// An excess whose message is the name of the setting, and then `rest`.
    pub fn excess(&self, budget: Budget, subject: &str, rest: &str) -> Excess {
        let message = format!("{} {rest}", budget.setting());
        Excess { budget, subject: subject.to_owned(), message, is_refused: !self.log_only.contains(&budget) }
    }
}

/// Checks the value of a setting if it is one of the budgets.
pub(crate) fn check(name: &str, text: &str, value: &Value) -> Result<(), Invalid> {
    let checked = match (Budget::of_setting(name), value) {
        (Some(_), Value::Text(pattern)) => topic_names(pattern).map(drop),
        (Some(budget), Value::List(list)) => limits(budget, list).map(drop),
        (None, Value::List(list)) if name == LOG_ONLY => log_only(list).map(drop),
        _ => Ok(()),
    };
    checked.map_err(|reason| Invalid::value(name, text.trim(), reason))
}

/// A list whose sizes or times are written as [`number`] reads them. What cannot be read is left to [`check`].
pub(crate) fn stored<'a>(name: &str, amount: Amount, text: &'a str) -> Cow<'a, str> {
    let Some(budget) = Budget::of_setting(name) else { return text.into() };
    let rewritten = |entry: &str| {
        let (prefix, limit) = entry.rsplit_once(':').filter(|it| number(budget, it.1.trim()).is_err())?;
        let limit = amount.parse(limit)?;
        // 200 GB are a whole number of KiB too, which would not be easier to read.
        let mut units = (1..5).zip(UNITS).skip(1).filter(|_| amount == Amount::Bytes);
        Some(match units.rfind(|(power, _)| limit > 0 && limit % 1024_i64.pow(*power) == 0) {
            Some((power, unit)) => format!("{prefix}:{}{unit}", limit / 1024_i64.pow(power)),
            None => format!("{prefix}:{limit}"),
        })
    };
    Vec::from_iter(text.split(',').map(|it| rewritten(it).unwrap_or_else(|| it.to_owned()))).join(",").into()
}

/// The entries that limit no client, because they name no user, each with a sentence about it. Release 0.11.0 has accepted
/// such entries, so they do not make the list invalid.
pub fn void_entries<'a>(name: &'a str, text: &'a str) -> impl Iterator<Item = (&'a str, String)> {
    let budget = Budget::of_setting(name).filter(|it| it.is_for_users());
    text.split(',').filter_map(move |entry| {
        let user = entry.rsplit_once(':')?.0.trim();
        let why = why_no_user(budget?, user)?;
        Some((entry.trim(), format!("{name} has an entry for '{user}', which is no user: {why}")))
    })
}

/// Whether two entries of a list are equal, or give the same limit to the same user or prefix.
pub fn is_same_entry(name: &str, one: &str, other: &str) -> bool {
    let read = |entry: &str| limits(Budget::of_setting(name)?, &[entry.to_owned()]).ok();
    one == other || read(one).is_some_and(|it| Some(it) == read(other))
}

fn why_no_user(budget: Budget, user: &str) -> Option<&'static str> {
    let is_address = |text: &str| text.parse::<IpAddr>().is_ok();
    let ends_an_entry = |part: &str| {
        let limit = part.trim_start().split_once(|it: char| it.is_whitespace() || ";|".contains(it));
        limit.is_some_and(|it| number(budget, it.0).is_ok())
    };
    Some(match user.split_once(':').map(|it| it.0) {
        _ if user.split(':').skip(1).any(ends_an_entry) => "separate the entries with commas",
        _ if user.trim_start_matches("User:").starts_with(['"', '\'']) => "write the name without quotes",
        Some("User") => return None,
        Some(kind) if kind.eq_ignore_ascii_case("group") => "a group has no budget, so name its users",
        Some(kind) if kind.eq_ignore_ascii_case("user") => "write User:NAME or NAME",
        _ if user.split_once('/').is_some_and(|it| is_address(it.0)) => "name each address, not a range",
        _ if user.starts_with('[') && is_address(user.trim_matches(['[', ']'])) => {
            "write the address without brackets"
        }
        _ if user == "localhost" || user.parse::<SocketAddr>().is_ok() => {
            "write an IP address without a port"
        }
        _ => return None,
    })
}

fn topic_names(pattern: &str) -> Result<Option<Regex>, String> {
    // By itself first: `a)|(b` would be valid within the parentheses.
    let whole = || Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
    (!pattern.is_empty()).then(whole).transpose().map_err(|error| error.to_string())
}

fn log_only(list: &[String]) -> Result<Vec<Budget>, String> {
    if list == ["*"] {
        return Ok(Budget::ALL.to_vec());
    }
    let budget = |name: &String| {
        Budget::ALL.iter().copied().find(|it| it.name() == name || it.setting() == name).ok_or_else(|| {
            let names = Vec::from_iter(Budget::ALL.iter().map(|it| it.name()));
            format!("expected *, or any of {}", names.join(", "))
        })
    };
    list.iter().map(budget).collect()
}

fn limits(budget: Budget, list: &[String]) -> Result<Limits, String> {
    let mut limits = Limits::new();
    for entry in list {
        let (name, limit) =
            entry.rsplit_once(':').filter(|(name, _)| !name.trim().is_empty()).ok_or_else(|| {
                let what = if budget.is_for_users() { "USER" } else { "PREFIX" };
                format!("expected {what}:LIMIT or *:LIMIT, found '{entry}'")
            })?;
        let key = if budget.is_for_users() { user(name.trim())? } else { prefix(name.trim())? };
        if limits.insert(key, number(budget, limit.trim())?).is_some() {
            return Err(format!("'{name}' has two entries"));
        }
    }
    Ok(limits)
}

fn user(name: &str) -> Result<String, String> {
    match name.strip_prefix("User:").unwrap_or(name) {
        "*" => Ok(String::new()),
        "" | "ANONYMOUS" => {
            Err("name clients without a login by their address, or all users by *".to_owned())
        }
        name if name.contains('*') => Err(format!("'{name}' is no name of a user: * stands only by itself")),
        name => Ok(match name.parse::<IpAddr>() {
            Ok(address) => address.to_canonical().to_string(),
            Err(_) => percent_decode_str(name).decode_utf8_lossy().into_owned(),
        }),
    }
}

fn prefix(name: &str) -> Result<String, String> {
    let prefix = name.strip_suffix('*').unwrap_or(name);
    match prefix.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) {
        true => Ok(prefix.to_owned()),
        false => Err(format!("no name of a topic begins with '{prefix}'")),
    }
}

fn number(budget: Budget, text: &str) -> Result<Option<u64>, String> {
    if text.eq_ignore_ascii_case("none") {
        return Ok(None);
    }
    let units = if budget == Budget::Bytes { &UNITS[..] } else { &[] };
    let scaled =
        (1..).zip(units).find_map(|(power, unit)| Some((text.strip_suffix(unit)?, 1024_u64.pow(power))));
    let (digits, factor) = scaled.unwrap_or((text, 1));
    let number = digits.trim_end().parse().ok().and_then(|it: u64| it.checked_mul(factor));
    number.map(Some).ok_or_else(|| match Amount::of(budget.setting()) {
        Some(amount) => format!("expected {}, or none, found '{text}'", amount.examples()),
        None => format!("expected a whole number or none, found '{text}'"),
    })
}
