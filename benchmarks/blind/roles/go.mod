module blindroles

go 1.23
