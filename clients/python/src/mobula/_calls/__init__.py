"""The core API: remote functions, actors and refs, their options and types, and the tracing of calls."""
