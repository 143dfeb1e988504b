# Jaeger for one_trace.py. Without a batch processor, a span can be queried as soon as its export has returned.
service:
  extensions: [jaeger_storage, jaeger_query]
  pipelines:
    traces: { receivers: [otlp], exporters: [jaeger_storage_exporter] }
  telemetry:
    logs: { level: error }
    metrics: { level: none }
receivers:
  otlp:
    protocols:
      http: { endpoint: "${env:OTLP_ADDRESS}" }
exporters:
  jaeger_storage_exporter: { trace_storage: spans }
extensions:
  jaeger_storage:
    backends:
      spans:
        memory: { max_traces: 1000 }
  jaeger_query:
    storage: { traces: spans }
    http: { endpoint: "${env:QUERY_ADDRESS}" }
    grpc: { endpoint: "127.0.0.1:0" }
