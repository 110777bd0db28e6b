//! The resource BROKER_LOGGER of DescribeConfigs and IncrementalAlterConfigs (KIP-412). It needs no quorum.

use milena_cluster::Explained;
use milena_server_common::audit::{Actor, Line};
use milena_server_common::log_levels::{LogLevels, ROOT};
use milena_wire::ErrorCode;
use milena_wire::describe_configs::DescribeConfigsResourceResult;
use tracing::level_filters::LevelFilter;

/// The resource type.
pub(super) const BROKER_LOGGER: i8 = 8;
/// DYNAMIC_BROKER_LOGGER_CONFIG.
const SOURCE: i8 = 6;
/// Kafka's names of the levels. No line here is fatal.
const LEVELS: [(&str, LevelFilter); 6] = [
    ("DEBUG", LevelFilter::DEBUG),
    ("ERROR", LevelFilter::ERROR),
    ("FATAL", LevelFilter::OFF),
    ("INFO", LevelFilter::INFO),
    ("TRACE", LevelFilter::TRACE),
    ("WARN", LevelFilter::WARN),
];

/// Logger, code of the operation, and level.
type Operation = (String, i8, Option<String>);

pub(super) fn describe() -> impl Iterator<Item = DescribeConfigsResourceResult> {
    let all = LogLevels::of_process().map(|it| it.all()).unwrap_or_default();
    all.into_iter().map(|(name, level)| DescribeConfigsResourceResult {
        name: name.into(),
        value: Some(name_of(Some(level)).into()),
        config_source: SOURCE,
        ..Default::default()
    })
}

/// Makes all changes or none.
pub(super) fn alter(actor: &Actor, operations: &[Operation], validate_only: bool) -> Result<(), Explained> {
    let embedded =
        || Explained::new(ErrorCode::InvalidRequest, "the program that runs this broker owns its log");
    let mut levels = LogLevels::of_process().ok_or_else(embedded)?;
    let checked: Vec<_> = operations.iter().map(|it| check(&levels, it)).collect::<Result<_, _>>()?;
    for ((logger, ..), level) in operations.iter().zip(checked).filter(|_| !validate_only) {
        // First, because the change may end the audit log.
        let line = Line::new(format!("log level changed: {logger}={}", name_of(level)));
        actor.clone().begin([line.before(name_of(levels.all().get(logger).copied()))]).end(true);
        levels.set(logger, level);
    }
    Ok(())
}

fn name_of(level: Option<LevelFilter>) -> &'static str {
    LEVELS.iter().find(|it| Some(it.1) == level).map_or("inherited", |it| it.0)
}

fn check(levels: &LogLevels, (logger, code, value): &Operation) -> Result<Option<LevelFilter>, Explained> {
    let refuse = |code, message: String| Err(Explained::new(code, message));
    let value = value.as_deref().unwrap_or("null");
    match (code, LEVELS.iter().find(|it| it.0.eq_ignore_ascii_case(value))) {
        (0 | 1, _) if !levels.has(logger) => refuse(
            ErrorCode::InvalidConfig,
            format!("Logger {logger} does not exist! --describe lists the loggers"),
        ),
        (0, Some((_, level))) => Ok(Some(*level)),
        (0, None) => refuse(
            ErrorCode::InvalidConfig,
            format!(
                "{value} is not a supported log level for {logger}; use one of {}",
                LEVELS.map(|it| it.0).join(", ")
            ),
        ),
        (1, _) if logger == ROOT => refuse(
            ErrorCode::InvalidRequest,
            "the root logger needs a level; set it to INFO instead".to_owned(),
        ),
        (1, _) => Ok(None),
        _ => refuse(ErrorCode::InvalidRequest, "a log level can only be set or deleted".to_owned()),
    }
}
