//! A mirror outlasts the temporary states of hosts and brokers.
