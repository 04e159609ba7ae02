//! The operators of dataflows. Each is built from streams or arrangements, and knows only its own part
//! of a plan.

pub mod accum;
pub mod activity;
pub mod arrange;
pub mod channel;
pub mod delay;
pub mod envelope;
pub mod flat_map;
pub mod floor;
pub mod groups;
pub mod half_join;
pub mod import;
pub mod inbox;
pub mod join;
pub mod keying;
pub mod merging;
pub mod message_time;
pub mod outputs;
pub mod pieces;
pub mod presorting;
pub mod range_join;
pub mod reduce;
pub mod row_mfp;
pub mod sorted_input;
pub mod sorted_rows;
pub mod source;
pub mod state_trace;
pub mod stateless;
pub mod subexpressions;
pub mod subscribe;
pub mod threshold;
pub mod top_k;
pub mod window;
