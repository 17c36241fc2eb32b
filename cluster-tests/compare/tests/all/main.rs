//! Tests of the comparison as a user starts it, in one program, which links once.

mod documents;
mod peers;
mod rows;
mod throughput;
