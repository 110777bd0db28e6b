# suite: alerts, part cluster, needs promtool, full only, covers deploy/monitoring
"""The shipped alerts about disks and groups, evaluated by Prometheus' own tool with their real times."""

import json

import pytest
from harness.commands import run
from harness.prometheus import RULES, program

GB = 10**9
LABELS = 'kafka_cluster="shop",instance="one"'


def check(folder, free, **expected):
    """`free` has the gigabytes that producers may still write to a disk of 1,000, for each minute."""
    series = {
        "milena_volume_free_bytes": [it + 1 for it in free],
        "milena_volume_total_bytes": [1_000] * len(free),
        "milena_disk_reserve_bytes": [1] * len(free),
    }
    inputs = [
        {"series": f"{name}{{{LABELS}}}", "values": " ".join(str(round(it * GB)) for it in values)}
        for name, values in series.items()
    ]
    test = {"interval": "1m", "input_series": inputs, **expected}
    file = folder / "test.json"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
    run(program("promtool"), "test", "rules", file)


def falling(start, each, minutes):
    return [start - each * minute for minute in range(minutes + 1)]


@pytest.mark.parametrize(
    ("free", "alerts"),
    [
        pytest.param([300] * 60 + falling(300, 2, 30), ["MilenaDiskFullInHours"], id="a topic runs away"),
        pytest.param(falling(400, 0.1, 120), ["MilenaDiskFullInDays"], id="slow growth"),
        pytest.param([2] * 20, ["MilenaDiskIsShort"], id="nearly full and at rest"),
        pytest.param(falling(400, 0.01, 120), [], id="full in weeks"),
        pytest.param(falling(990, 5, 60), [], id="a new broker receives its replicas"),
        pytest.param(falling(200, -1, 90), [], id="space is freed"),
        pytest.param(falling(300, 2, 4) * 300, [], id="retention frees what is written"),
    ],
)
def test_alerts_fire_for_a_disk_that_runs_out_and_for_no_other(tmp_path, free, alerts):
    firing = [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in alerts]
    query = 'count by (alertname) (ALERTS{alertstate="firing"})'
    check(tmp_path, free, promql_expr_test=[{"expr": query, "eval_time": f"{len(free) - 1}m", "exp_samples": firing}])


def test_alert_gives_the_time_until_producers_are_refused(tmp_path):
    alert = {
        "exp_labels": {"kafka_cluster": "shop", "instance": "one", "severity": "critical"},
        "exp_annotations": {
            "summary": "A disk of one is full in 2h 10m 5s.",
            "action": "`milena doctor` names the topics that grow. Lower their retention, or enlarge the volume.",
        },
    }
    at_the_end = {"alertname": "MilenaDiskFullInHours", "eval_time": "40m", "exp_alerts": [alert]}
    check(tmp_path, falling(204.11, 1.2, 40), alert_rule_test=[at_the_end])


@pytest.mark.parametrize(
    ("name", "values", "alert"),
    [
        ("missed_records_total", "0x25 9x5", "MilenaGroupMissedRecords"),
        ("missed_records_total", "_x25 9x5", "MilenaGroupMissedRecords"),
        ("missed_records_total", "9x30", None),
        ("missed_records_total", "_x25 0x5", None),
        ("seconds_until_loss", "+Inf " * 31, None),
        ("seconds_until_loss", "_x25 600x5", "MilenaRetentionOvertakesGroup"),
    ],
)
def test_alerts_tell_of_records_that_a_group_misses(tmp_path, name, values, alert):
    series = [{"series": f'milena_consumergroup_{name}{{{LABELS},group="g"}}', "values": values}]
    firing = [{"labels": f'{{alertname="{alert}"}}', "value": 1}] if alert else []
    query = {"expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": "30m", "exp_samples": firing}
    check(tmp_path, [], input_series=series, promql_expr_test=[query])
