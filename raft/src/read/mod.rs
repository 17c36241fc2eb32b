//! Reads: views at a requested consistency level ([`fresh_view`]). A linearizable view includes the
//! log up to an index that a quorum confirms after the read arrives ([`read_index`]).

mod call_streams;
pub(crate) mod fresh_view;
pub(crate) mod lease;
pub(crate) mod read_index;
mod rounds;
pub(crate) mod sole_voter;
pub(crate) mod voter_check;
