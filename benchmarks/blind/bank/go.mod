module blindbank

go 1.27
