//! Followers get every record of a copy, whatever their settings and the state of the host are.
