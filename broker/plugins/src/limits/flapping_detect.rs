//! `rmqtt-flapping-detect`: temporarily bans a client whose connections break too often.
//!
//! ```toml
//! max_count = 15       # abnormal disconnects that are tolerated ...
//! window_time = "1m"   # ... in this time
//! ban_time = "5m"
//! ```
//!
//! Each node with the plugin loaded counts, per client identifier, the connections in the whole cluster that ended
//! without DISCONNECT. A client cannot evade the count by changing nodes, and the ban applies on all nodes. The number
//! of tracked clients is bounded. At the limit, disconnects of further clients only increment `not_counted`.

use raftmq_plugin_api::{Extensions, FlappingDetector, Mistake, Plugin, Prepared, file};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

pub(crate) struct FlappingDetect;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct File {
    max_count: u32,
    window_time: String,
    ban_time: String,
}

impl Default for File {
    fn default() -> Self {
        Self {
            max_count: 15,
            window_time: "1m".into(),
            ban_time: "5m".into(),
        }
    }
}

impl File {
    fn detector(&self) -> Result<FlappingDetector, Mistake> {
        if self.max_count == 0 {
            return Err(Mistake::new("max_count", "out of range: at least 1"));
        }
        Ok(FlappingDetector::new(
            self.max_count,
            given("window_time", &self.window_time)?,
            given("ban_time", &self.ban_time)?,
        ))
    }
}

struct PreparedDetector {
    detector: Arc<FlappingDetector>,
    config: Value,
}

impl Plugin for FlappingDetect {
    fn name(&self) -> &'static str {
        "rmqtt-flapping-detect"
    }

    fn description(&self) -> &'static str {
        "Clients whose connections break all the time are banned for a while"
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let settings: File = file::parse(text)?;
        let detector = settings.detector();
        let detector = detector.map_err(|mistake| mistake.render(text))?;
        Ok(Box::new(PreparedDetector {
            detector: Arc::new(detector),
            config: json!(settings),
        }))
    }
}

fn given(name: &str, text: &str) -> Result<Duration, Mistake> {
    let duration = file::duration(text).map_err(|problem| Mistake::new(name, problem))?;
    match duration < Duration::from_secs(1) {
        true => Err(Mistake::new(name, "out of range: at least 1s")),
        false => Ok(duration),
    }
}

impl Prepared for PreparedDetector {
    fn config(&self) -> Value {
        self.config.clone()
    }

    fn attributes(&self) -> Value {
        self.detector.attributes()
    }

    fn extend(&self, extensions: &mut Extensions) {
        extensions.flapping = Some(self.detector.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_out_of_range_are_refused() {
        assert!(FlappingDetect.prepare("").is_ok());
        for wrong in [
            "max_count = 0",
            "window_time = '0s'",
            "ban_time = 'long'",
            "enable = true",
        ] {
            assert!(FlappingDetect.prepare(wrong).is_err(), "{wrong}");
        }
    }
}
