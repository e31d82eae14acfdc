"""What the controller does while the nodes are up. `lifecycle` leads through the phases."""
