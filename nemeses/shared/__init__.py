"""What all nemeses build on."""
