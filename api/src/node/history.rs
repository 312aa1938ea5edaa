//! The wire format of history samples. Values are identified by name, because nodes may run different versions. Each
//! name is sent once for all samples.

use prost::Message;
use raftmq_proto::v1::{HistoryReply, HistorySample};

use raftmq_telemetry::counters::{Metric, Metrics, Sample, Stat, Stats};

/// Selects samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryQuery {
    /// The earliest sample time, in Unix milliseconds.
    pub from_ms: u64,
    /// Window length in milliseconds. Each window yields one sample.
    pub window_ms: u64,
    /// Maximum number of samples. The newest are returned.
    pub limit: u32,
}

/// Encodes samples for a file. The output of [`encode_next_sample`] may be appended.
pub fn encode_samples(samples: Vec<Sample>) -> Vec<u8> {
    encode(samples).encode_to_vec()
}

/// Encodes one more sample, to append to the output of the same version's [`encode_samples`].
pub fn encode_next_sample(sample: Sample) -> Vec<u8> {
    let reply = HistoryReply {
        samples: vec![encode_one(sample)],
        ..Default::default()
    };
    reply.encode_to_vec()
}

/// Decodes samples from this or another version; `None` if the bytes are malformed.
pub fn decode_samples(bytes: &[u8]) -> Option<Vec<Sample>> {
    let reply = HistoryReply::decode(bytes).ok()?;
    Some(decode(&reply))
}

fn encode_one(sample: Sample) -> HistorySample {
    HistorySample {
        at_ms: sample.at_ms,
        counts: sample.stats.count.to_vec(),
        maxima: sample.stats.max.to_vec(),
        metrics: Metric::ALL.iter().map(|m| sample.metrics[*m]).collect(),
    }
}

/// Encodes samples for a peer.
pub(super) fn encode(samples: Vec<Sample>) -> HistoryReply {
    let encoded = samples.into_iter().map(encode_one);
    HistoryReply {
        stats: Stat::ALL.iter().map(|s| s.name().to_owned()).collect(),
        metrics: Metric::ALL.iter().map(|m| m.name().to_owned()).collect(),
        samples: encoded.collect(),
    }
}

/// Decodes a peer's samples. Unknown names are skipped, and missing values are 0.
pub(super) fn decode(reply: &HistoryReply) -> Vec<Sample> {
    let stats: Vec<_> = Stat::ALL
        .iter()
        .map(|stat| position(&reply.stats, stat.name()))
        .collect();
    let metrics: Vec<_> = Metric::ALL
        .iter()
        .map(|metric| position(&reply.metrics, metric.name()))
        .collect();
    let decoded = reply.samples.iter().map(|sample| Sample {
        at_ms: sample.at_ms,
        stats: Stats {
            count: std::array::from_fn(|i| value(&sample.counts, stats[i])),
            max: std::array::from_fn(|i| value(&sample.maxima, stats[i])),
        },
        metrics: Metrics::from(std::array::from_fn(|i| value(&sample.metrics, metrics[i]))),
    });
    decoded.collect()
}

fn position(names: &[String], name: &str) -> Option<usize> {
    names.iter().position(|known| known == name)
}

fn value(values: &[u64], position: Option<usize>) -> u64 {
    position.and_then(|at| values.get(at)).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Sample {
        let mut sample = Sample {
            at_ms: 7,
            ..Default::default()
        };
        sample.stats.set(Stat::Forwards, 9);
        sample.stats.set(Stat::Forwards, 2);
        sample.metrics[Metric::MessagesAcked] = 5;
        sample
    }

    #[test]
    fn samples_round_trip_through_the_wire_format() {
        assert_eq!(
            decode(&encode(vec![sample(), Sample::default()])),
            [sample(), Sample::default()]
        );
    }

    #[test]
    fn samples_round_trip_through_a_file_including_appended_ones() {
        let mut bytes = encode_samples(vec![sample()]);
        bytes.extend(encode_next_sample(Sample::default()));
        bytes.extend(encode_next_sample(sample()));
        let all = vec![sample(), Sample::default(), sample()];
        assert_eq!(decode_samples(&bytes), Some(all));
        assert_eq!(decode_samples(b"samples"), None);
    }

    #[test]
    fn unknown_names_are_skipped_and_missing_values_are_zero() {
        let reply = HistoryReply {
            stats: vec!["of.tomorrow".into(), "forwards".into(), "routes".into()],
            metrics: vec![],
            samples: vec![HistorySample {
                at_ms: 1,
                counts: vec![3, 4],
                maxima: vec![],
                metrics: vec![8],
            }],
        };
        let [sample] = &decode(&reply)[..] else {
            panic!("one sample");
        };
        assert_eq!(sample.stats.count[Stat::Forwards as usize], 4);
        assert_eq!(sample.stats.count[Stat::Routes as usize], 0);
        assert_eq!(sample.metrics, Metrics::default());
    }
}
