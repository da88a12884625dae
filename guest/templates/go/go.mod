module rule

go 1.27
