module blindengine

go 1.27
