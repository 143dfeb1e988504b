module handfast.example/handfast

go 1.27
