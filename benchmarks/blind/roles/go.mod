module blindroles

go 1.27
