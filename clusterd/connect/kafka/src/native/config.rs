//! Asks for the settings of a topic.

use std::time::Duration;

use connect::Failure;
use rdkafka::bindings as c;
use rdkafka::error::RDKafkaErrorCode as Code;

use super::admin::incomplete;
use super::{ANSWER_TIME_MAX, Client, Error, slice, text, topic_name};

/// The result of asking for a topic's settings.
#[derive(Clone, Copy)]
pub(crate) enum Config {
    Known(TopicConfig),
    /// The user lacks the ACL DescribeConfigs, or the broker does not know the topic.
    Refused,
    /// The brokers have no such request.
    Absent,
}

#[derive(Clone, Copy)]
pub(crate) struct TopicConfig {
    pub is_compacted: bool,
    /// For how long compaction keeps a tombstone.
    pub delete_retention: Duration,
    /// The largest batch of messages.
    pub max_message_bytes: Option<usize>,
}

impl TopicConfig {
    /// Some brokers list only what was set for the topic.
    pub(crate) const DEFAULT: TopicConfig = TopicConfig {
        is_compacted: false,
        delete_retention: Duration::from_secs(24 * 60 * 60),
        max_message_bytes: None,
    };

    fn set(&mut self, name: &str, value: &str) {
        match (name, value.parse::<u64>()) {
            ("cleanup.policy", _) => self.is_compacted = value.contains("compact"),
            ("delete.retention.ms", Ok(ms)) => self.delete_retention = Duration::from_millis(ms),
            ("max.message.bytes", Ok(bytes)) => self.max_message_bytes = bytes.try_into().ok(),
            _ => {}
        }
    }
}

impl Client {
    pub(crate) fn config(&self, topic: &str) -> Result<Config, Failure> {
        let name = topic_name(topic)?;
        let doing = format!("look up the settings of topic \"{topic}\"");
        let mut wait = self.wait(&doing, ANSWER_TIME_MAX);
        // SAFETY: each call copies what it is given. The name is not empty, so there is a resource.
        let answer = self.exchange(&mut wait, |queue| unsafe {
            let kind = c::rd_kafka_ResourceType_t::RD_KAFKA_RESOURCE_TOPIC;
            let mut resource = c::rd_kafka_ConfigResource_new(kind, name.as_ptr());
            c::rd_kafka_DescribeConfigs(self.ptr(), &mut resource, 1, std::ptr::null(), queue);
            c::rd_kafka_ConfigResource_destroy(resource);
        })?;
        match answer.error() {
            Some(error) if error.code == Code::UnsupportedFeature => return Ok(Config::Absent),
            Some(error) => return wait.check().and(Err(wait.failure(error))),
            None => {}
        }
        // SAFETY: the event answers this request, and owns all that is read here.
        unsafe {
            let (result, mut count) = (c::rd_kafka_event_DescribeConfigs_result(answer.ptr()), 0);
            let resources = c::rd_kafka_DescribeConfigs_result_resources(result, &mut count);
            let Some(&[resource]) = slice(resources, count) else {
                return Err(incomplete(&doing));
            };
            if Error::of(c::rd_kafka_ConfigResource_error(resource)).is_some() {
                return Ok(Config::Refused);
            }
            let entries = c::rd_kafka_ConfigResource_configs(resource, &mut count);
            let mut config = TopicConfig::DEFAULT;
            for &entry in slice(entries, count).unwrap_or_default() {
                let name = text(c::rd_kafka_ConfigEntry_name(entry));
                config.set(&name, &text(c::rd_kafka_ConfigEntry_value(entry)));
            }
            Ok(Config::Known(config))
        }
    }
}
