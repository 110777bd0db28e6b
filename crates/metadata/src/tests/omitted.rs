//! Settings that the older AlterConfigs has left out.

use milena_config::TopicConfig;

use super::Lab;
use crate::decide::configs::{self, Alteration, Replacement, Target};
use crate::decide::omitted;
use crate::{BrokerId, Resource};

const WEEK: i64 = 7 * 86_400_000;

/// `replace` or `set`, then `topic` or `brokers`, and settings.
fn run(lab: &mut Lab, step: &str) {
    let words = Vec::from_iter(step.split(' '));
    let target = if words[1] == "topic" {
        Target { code: 2, name: "t".into() }
    } else {
        Target { code: 4, name: String::new() }
    };
    let pairs = words[2..]
        .iter()
        .map(|it| it.split_once('=').unwrap())
        .map(|it| (it.0.to_owned(), Some(it.1.to_owned())));
    let config = lab.config.with_dynamic(&lab.image().overrides(&Resource::ALL_BROKERS), &Default::default());
    let decision = if words[0] == "replace" {
        configs::replace(
            lab.image(),
            &config,
            (BrokerId(1), 0),
            &[Replacement { target, configs: pairs.collect() }],
            false,
        )
    } else {
        let operations = pairs.map(|(name, value)| (name, 0, value)).collect();
        configs::alter_incrementally(
            lab.image(),
            &config,
            BrokerId(1),
            &[Alteration { target, operations }],
            false,
        )
    };
    assert_eq!(lab.commit(decision)[0].1, Ok(()), "{step}");
}

/// The retention by which replicas work, and the settings whose former values they follow.
fn kept(lab: &Lab) -> (i64, String) {
    let (image, id) = (lab.image(), lab.image().topic("t").unwrap().id);
    let config = lab.config.with_dynamic(&image.overrides(&Resource::ALL_BROKERS), &Default::default());
    let own = image.overrides(&Resource::Topic("t".into()));
    let kept = omitted::keep_records(image, &config, id, &own);
    let names = Vec::from_iter(omitted::all(image).into_iter().map(|it| it.name));
    (TopicConfig::resolve(kept.as_ref().unwrap_or(&own), &config).total_retention().ms, names.join(" "))
}

#[test]
fn omitted_setting_keeps_its_records_until_it_is_named_or_released() {
    const COMPACT: &str = "set topic cleanup.policy=compact";
    const OTHER: &str = "replace topic segment.ms=9";
    for (steps, retention, names) in [
        (&[COMPACT, OTHER][..], -1, "cleanup.policy"),
        (&[COMPACT, OTHER, OTHER], -1, "cleanup.policy"),
        (&[COMPACT, OTHER, COMPACT], -1, ""),
        (&[COMPACT, OTHER, "set topic cleanup.policy=delete"], WEEK, ""),
        (&[COMPACT, OTHER, "set topic retention.ms=5"], 5, ""),
        (&[COMPACT, "replace topic retention.ms=5"], 5, ""),
        (&[COMPACT, "replace topic retention.bytes=-1 retention.ms=604800000"], -1, "cleanup.policy"),
        (&[COMPACT, OTHER, "set topic retention.bytes=-1"], -1, "cleanup.policy"),
        (
            &["set topic cleanup.policy=compact retention.ms=5", "replace topic retention.ms=5"],
            -1,
            "cleanup.policy",
        ),
        (&["set topic retention.ms=-1", OTHER], -1, "retention.ms"),
        (&["set topic retention.ms=5", OTHER], WEEK, ""),
        (
            &[
                "set topic retention.ms=-1 cleanup.policy=compact",
                OTHER,
                "set topic cleanup.policy=compact,delete",
            ],
            -1,
            "retention.ms",
        ),
        (&["set brokers log.retention.ms=-1", "replace brokers log.roll.ms=9"], -1, "retention.ms"),
        (
            &[
                "set brokers log.retention.ms=-1",
                "replace brokers log.roll.ms=9",
                "set brokers log.retention.ms=5",
            ],
            5,
            "",
        ),
        (
            &["set topic retention.ms=5", "set brokers log.retention.ms=-1", "replace brokers log.roll.ms=9"],
            5,
            "",
        ),
    ] {
        let mut lab = Lab::of(1);
        lab.assign("t", &[&[1]]);
        steps.iter().for_each(|it| run(&mut lab, it));
        assert_eq!(kept(&lab), (retention, names.to_owned()), "{steps:?}");
        lab.commit(omitted::release(lab.image(), |it| it.until_ms <= 86_400_000));
        assert_eq!(kept(&lab).1, "", "{steps:?}");
    }
}
