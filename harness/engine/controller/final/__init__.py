"""What a run does after healing: it lets the system settle, reads its data, and retries."""
