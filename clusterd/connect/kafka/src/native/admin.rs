//! Questions about topics, and creating them.

use std::ffi::{CStr, c_char};
use std::ptr;
use std::time::Duration;

use connect::Failure;
use rdkafka::bindings as c;
use rdkafka::error::RDKafkaErrorCode as Code;
use rdkafka::{Offset, TopicPartitionList};

use super::{
    ANSWER_TIME_MAX, Client, Error, Event, Queue, SLICE_MS, Wait, slice, text, topic_name,
};
use crate::{permanent, transient};

/// A topic that exists.
#[derive(Clone, Debug)]
pub(crate) struct Topic {
    /// A topic that is created again gets another one. Older brokers have none.
    pub id: Option<String>,
    pub partitions: usize,
}

/// A topic to create. `None` leaves a choice to the brokers.
pub(crate) struct NewTopic<'a> {
    pub name: &'a str,
    pub partitions: Option<i32>,
    pub replication_factor: Option<i32>,
    pub is_compacted: bool,
}

/// A place in a partition.
#[derive(Clone, Copy)]
pub(crate) enum OffsetSpec {
    Oldest,
    /// Behind the newest message, even if its transaction is open.
    End,
    /// At the first message that is not older than this, in milliseconds since the Unix epoch. Its
    /// offset is negative if there is none.
    Time(i64),
}

impl Client {
    pub(crate) fn try_login(&self) -> Result<(), Failure> {
        let mut wait = self.wait("log in to Kafka", ANSWER_TIME_MAX);
        // SAFETY: client and queue are alive.
        let ask = |queue| unsafe { c::rd_kafka_DescribeCluster(self.ptr(), ptr::null(), queue) };
        self.request(&mut wait, ask).map(drop)
    }

    /// Known once a broker has answered, if it has one.
    pub(crate) fn cluster_id(&self) -> Option<String> {
        self.inner.fetch_cluster_id(Duration::from_secs(1))
    }

    /// Asks a broker, never a cache. `None`: there is no such topic.
    pub(crate) fn topic(&self, topic: &str) -> Result<Option<Topic>, Failure> {
        let name = topic_name(topic)?;
        let doing = format!("look up topic \"{topic}\"");
        let mut wait = self.wait(&doing, ANSWER_TIME_MAX);
        // SAFETY: each call copies what it is given.
        let answer = self.request(&mut wait, |queue| unsafe {
            let names = c::rd_kafka_TopicCollection_of_topic_names(&mut name.as_ptr(), 1);
            c::rd_kafka_DescribeTopics(self.ptr(), names, ptr::null(), queue);
            c::rd_kafka_TopicCollection_destroy(names);
        })?;
        // SAFETY: the event answers this request, and owns all that is read here.
        unsafe {
            let (result, mut count) = (c::rd_kafka_event_DescribeTopics_result(answer.ptr()), 0);
            let topics = c::rd_kafka_DescribeTopics_result_topics(result, &mut count);
            let Some(&[found]) = slice(topics, count) else {
                return Err(incomplete(&doing));
            };
            match Error::copy(c::rd_kafka_TopicDescription_error(found)) {
                Some(error) if error.code == Code::UnknownTopicOrPartition => return Ok(None),
                Some(error) => return Err(wait.failure(error)),
                None => {}
            }
            let mut partitions = 0;
            c::rd_kafka_TopicDescription_partitions(found, &mut partitions);
            if partitions == 0 {
                return Err(incomplete(&doing));
            }
            let id = c::rd_kafka_TopicDescription_topic_id(found);
            let high = c::rd_kafka_Uuid_most_significant_bits(id);
            let low = c::rd_kafka_Uuid_least_significant_bits(id);
            let id = (high != 0 || low != 0).then(|| format!("{high:016x}{low:016x}"));
            Ok(Some(Topic { id, partitions }))
        }
    }

    /// The offset of a place in each of the first partitions.
    pub(crate) fn offsets(
        &self,
        topic: &str,
        partitions: usize,
        place: OffsetSpec,
    ) -> Result<Vec<i64>, Failure> {
        topic_name(topic)?;
        let doing = format!("look up the offsets of topic \"{topic}\"");
        let mut wait = self.wait(&doing, ANSWER_TIME_MAX);
        let wanted = match place {
            OffsetSpec::Oldest => Offset::Beginning,
            OffsetSpec::End => Offset::End,
            OffsetSpec::Time(ms) => Offset::Offset(ms.max(0)),
        };
        let mut list = TopicPartitionList::with_capacity(partitions);
        for partition in (0..).take(partitions) {
            let set = list.add_partition(topic, partition).set_offset(wanted);
            set.expect("an offset that is not negative");
        }
        // SAFETY: the call copies the list.
        let ask =
            |queue| unsafe { c::rd_kafka_ListOffsets(self.ptr(), list.ptr(), ptr::null(), queue) };
        let answer = self.request(&mut wait, ask)?;
        let mut offsets = vec![None; partitions];
        // SAFETY: the event answers this request, and owns all that is read here.
        unsafe {
            let (result, mut count) = (c::rd_kafka_event_ListOffsets_result(answer.ptr()), 0);
            let infos = c::rd_kafka_ListOffsets_result_infos(result, &mut count);
            for &info in slice(infos, count).unwrap_or_default() {
                let found = &*c::rd_kafka_ListOffsetsResultInfo_topic_partition(info);
                if let Some(error) = Error::of(found.err) {
                    return Err(wait.failure(error));
                }
                let at = usize::try_from(found.partition).ok();
                if let Some(offset) = at.and_then(|at| offsets.get_mut(at)) {
                    let is_valid = found.offset >= 0 || matches!(place, OffsetSpec::Time(_));
                    *offset = is_valid.then_some(found.offset);
                }
            }
        }
        let offsets: Option<Vec<i64>> = offsets.into_iter().collect();
        offsets.ok_or_else(|| incomplete(&doing))
    }

    /// Creates a topic, unless somebody else is faster, and waits until brokers know it.
    pub(crate) fn create_topic(&self, topic: &NewTopic<'_>) -> Result<Topic, Failure> {
        let doing = format!("create topic \"{}\"", topic.name);
        let mut wait = self.wait(&doing, 3 * ANSWER_TIME_MAX);
        let new =
            Described::new(topic).map_err(|why| permanent(format!("cannot {doing}: {why}")))?;
        // SAFETY: the call copies the description.
        let answer = self.request(&mut wait, |queue| unsafe {
            c::rd_kafka_CreateTopics(self.ptr(), &mut { new.0 }, 1, ptr::null(), queue);
        })?;
        // SAFETY: the event answers this request, and owns all that is read here.
        let error = unsafe {
            let (result, mut count) = (c::rd_kafka_event_CreateTopics_result(answer.ptr()), 0);
            let topics = c::rd_kafka_CreateTopics_result_topics(result, &mut count);
            let Some(&[created]) = slice(topics, count) else {
                return Err(incomplete(&doing));
            };
            let reason = text(c::rd_kafka_topic_result_error_string(created));
            Error::new(c::rd_kafka_topic_result_error(created), reason)
        };
        if let Some(error) = error.filter(|error| error.code != Code::TopicAlreadyExists) {
            return Err(wait.failure(error));
        }
        loop {
            if let Some(found) = self.topic(topic.name)? {
                return Ok(found);
            }
            wait.check()?;
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// As [`Client::exchange`], but an answer that is an error fails.
    fn request(
        &self,
        wait: &mut Wait<'_>,
        ask: impl FnOnce(*mut c::rd_kafka_queue_t),
    ) -> Result<Event, Failure> {
        let answer = self.exchange(wait, ask)?;
        match answer.error() {
            // The queue may know the cause.
            Some(error) => wait.check().and(Err(wait.failure(error))),
            None => Ok(answer),
        }
    }

    /// Waits for the answer to a request, which `ask` directs to the queue that it is given.
    pub(super) fn exchange(
        &self,
        wait: &mut Wait<'_>,
        ask: impl FnOnce(*mut c::rd_kafka_queue_t),
    ) -> Result<Event, Failure> {
        // Events pile up unless somebody takes them, also while all answers are fast.
        wait.check()?;
        // SAFETY: the client is alive, and the new queue is ours.
        let queue = unsafe { Queue::new(c::rd_kafka_queue_new(self.ptr())) };
        ask(queue.0.as_ptr());
        loop {
            match queue.poll(SLICE_MS) {
                Some(answer) => return Ok(answer),
                None => wait.check()?,
            }
        }
    }
}

pub(super) fn incomplete(doing: &str) -> Failure {
    transient(format!("cannot {doing}: the broker's answer is incomplete"))
}

/// A new topic in the form of librdkafka.
struct Described(*mut c::rd_kafka_NewTopic_t);

impl Described {
    fn new(topic: &NewTopic<'_>) -> Result<Described, String> {
        let name = topic_name(topic.name).map_err(|failure| failure.message)?;
        let partitions = topic.partitions.unwrap_or(-1);
        let replicas = topic.replication_factor.unwrap_or(-1);
        let mut why: [c_char; 256] = [0; 256];
        let (policy, compact): (&CStr, &CStr) = (c"cleanup.policy", c"compact");
        // SAFETY: the calls copy their texts, and `why` keeps a zero byte at its end.
        unsafe {
            let (why, room) = (why.as_mut_ptr(), why.len() - 1);
            let new = c::rd_kafka_NewTopic_new(name.as_ptr(), partitions, replicas, why, room);
            if new.is_null() {
                return Err(text(why));
            }
            if topic.is_compacted {
                c::rd_kafka_NewTopic_set_config(new, policy.as_ptr(), compact.as_ptr());
            }
            Ok(Described(new))
        }
    }
}

impl Drop for Described {
    fn drop(&mut self) {
        // SAFETY: it is ours.
        unsafe { c::rd_kafka_NewTopic_destroy(self.0) }
    }
}
