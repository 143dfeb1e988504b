module handfast.example/worker

go 1.22

require github.com/lib/pq v1.12.3
