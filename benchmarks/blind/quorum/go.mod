module blindquorum

go 1.23
