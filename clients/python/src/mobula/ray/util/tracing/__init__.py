"""Ray's ``ray.util.tracing``, with its example hook.

To trace without a hook, install OpenTelemetry and set the ``OTEL_*`` variables.
"""
