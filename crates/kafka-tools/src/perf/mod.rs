//! `kafka-producer-perf-test` and `kafka-consumer-perf-test`

pub mod consumer;
mod figures;
pub mod producer;

use std::io::{self, Write};

/// Prints what `--print-metrics` asks for: those of the client's metrics that are known here, by Kafka's names.
fn print_metrics(
    out: &mut impl Write,
    client_id: &str,
    group: &str,
    metrics: &[(&str, f64)],
) -> io::Result<()> {
    let name = |metric: &str| format!("{group}:{metric}:{{client-id={client_id}}}");
    let width = metrics.iter().map(|(metric, _)| name(metric).len()).max().unwrap_or(0);
    writeln!(out, "\n{:width$}   Value", "Metric Name")?;
    metrics.iter().try_for_each(|(metric, value)| writeln!(out, "{:width$} : {value:.3}", name(metric)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_stand_in_two_columns() {
        let mut out = Vec::new();
        print_metrics(&mut out, "c", "producer-metrics", &[("record-send-total", 5.0), ("a", 0.25)]).unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "\nMetric Name                                        Value\n\
             producer-metrics:record-send-total:{client-id=c} : 5.000\n\
             producer-metrics:a:{client-id=c}                 : 0.250\n"
        );
    }
}
