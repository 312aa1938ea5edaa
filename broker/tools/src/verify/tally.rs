//! Compares received messages with acknowledged ones.

use raftmq_mqtt::codec::QoS;
use serde::Serialize;
use serde_json::json;

use super::report::{Outcome, Verdict};

#[derive(Default, Serialize)]
pub(super) struct Tally {
    acknowledged: usize,
    pub lost: usize,
    /// Messages whose first copy came after a later message.
    out_of_order: usize,
    /// MQTT allows these.
    repeated_qos_1: usize,
    repeated_qos_2: usize,
}

impl Tally {
    /// Adds a flow whose publisher has sent the numbers below `acknowledged`.
    pub fn add(&mut self, qos: QoS, acknowledged: usize, received: &[usize]) {
        let (mut seen, mut highest) = (vec![false; acknowledged], 0);
        for &number in received.iter().filter(|number| **number < acknowledged) {
            match (std::mem::replace(&mut seen[number], true), qos) {
                (true, QoS::ExactlyOnce) => self.repeated_qos_2 += 1,
                (true, _) => self.repeated_qos_1 += 1,
                (false, _) if number < highest => self.out_of_order += 1,
                (false, _) => highest = number,
            }
        }
        self.acknowledged += acknowledged;
        self.lost += seen.iter().filter(|is_seen| !**is_seen).count();
    }

    pub fn outcome(&self) -> Outcome {
        Outcome {
            verdict: Verdict::of_violations(self.lost + self.out_of_order + self.repeated_qos_2),
            summary: format!(
                "{} acknowledged: {} lost, {} out of order, {} repeated with QoS 2, {} with QoS 1",
                self.acknowledged,
                self.lost,
                self.out_of_order,
                self.repeated_qos_2,
                self.repeated_qos_1
            ),
            figures: json!(self),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_repeat_with_qos_1_is_no_violation() {
        let cases: [(QoS, &[usize], Verdict); 6] = [
            (QoS::ExactlyOnce, &[0, 1, 2], Verdict::Pass),
            (QoS::AtLeastOnce, &[0, 1, 0, 1, 2], Verdict::Pass),
            (QoS::ExactlyOnce, &[0, 1, 2, 2], Verdict::Fail),
            (QoS::AtLeastOnce, &[0, 2, 1], Verdict::Fail),
            (QoS::AtLeastOnce, &[0, 1, 1], Verdict::Fail),
            (QoS::AtLeastOnce, &[0, 1, 9], Verdict::Fail),
        ];
        for (qos, received, verdict) in cases {
            let mut tally = Tally::default();
            tally.add(qos, 3, received);
            assert_eq!(tally.outcome().verdict, verdict, "{received:?}");
        }
    }
}
