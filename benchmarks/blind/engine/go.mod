module blindengine

go 1.23
