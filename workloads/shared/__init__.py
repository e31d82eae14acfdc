"""What all workloads build on."""
