//! Keeps librdkafka from using leader hints.
//!
//! A broker that refuses a fetch or a write may name the partition's leader in its answer (KIP-951). librdkafka 2.16 applies such a hint in `rd_kafka_metadata_update_op`, and two
//! answers to a fetch can crash it there:
//!
//! * The topic's id is zero. It then looks for the topic by a name that is null. tansu answers so for a deleted topic.
//! * One hint names a broker and another says that there is no leader. It then takes the number of a partition from memory that it has not filled. Apache Kafka can answer so.
//!
//! No setting turns hints off or limits the version of fetches. So `build.rs` has the linker put the function below in place of that one. A hint only saves a round trip: the error
//! that comes with it makes librdkafka ask for the leaders anyway.

use std::ffi::{c_int, c_void};

/// `RD_KAFKA_OP_RES_HANDLED`. The caller then frees the hint.
const HANDLED: c_int = 1;

// SAFETY: nothing else has this name, and the arguments and the result are those of the function that it replaces.
#[unsafe(no_mangle)]
extern "C" fn clusterd_ignore_leader_hint(_client: *mut c_void, _hint: *mut c_void) -> c_int {
    HANDLED
}
