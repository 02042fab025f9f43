//! Metrics in the OpenMetrics text format (pure).

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;

use super::metric::{Metric, Sample};
use super::samples;
use crate::status::Report;

/// A report as metrics.
///
/// # Errors
///
/// None that is known: writing into a string does not fail.
pub(crate) fn render(report: &Report) -> Result<String, fmt::Error> {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Samples(samples::of(report))));
    let mut text = String::new();
    encode(&mut text, &registry)?;
    Ok(text)
}

#[derive(Debug)]
struct Samples(Vec<Metric>);

impl Collector for Samples {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        for metric in self.0.iter().filter(|metric| !metric.samples.is_empty()) {
            let kind = metric.kind;
            let mut family =
                encoder.encode_descriptor(metric.name, metric.help, None, kind.metric_type())?;
            if let [Sample { labels, value }] = &*metric.samples
                && labels.is_empty()
            {
                kind.encode(*value, family)?;
                continue;
            }
            for sample in &metric.samples {
                let labels: Vec<(&str, &str)> =
                    sample.labels.iter().map(|(name, value)| (*name, value.as_str())).collect();
                kind.encode(sample.value, family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden::assert_golden;
    use crate::status::fixture;

    #[test]
    fn golden_metrics_keep_their_names_labels_and_values() {
        for (name, report) in fixture::all() {
            assert_golden(&format!("metrics/testdata/{name}.txt"), &render(&report).unwrap());
        }
    }
}
