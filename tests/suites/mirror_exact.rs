//! Mirrors from Apache Kafka: all `.log` files of a copy equal those of the broker, byte for byte, and the copy gives
//! the same responses.

mod captures;
mod cluster;
mod compare;
mod every_kind;
