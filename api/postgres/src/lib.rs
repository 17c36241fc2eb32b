//! Serves connections that use PostgreSQL's wire protocol.
