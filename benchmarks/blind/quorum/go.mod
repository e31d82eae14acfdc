module blindquorum

go 1.27
