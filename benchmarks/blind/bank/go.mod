module blindbank

go 1.23
