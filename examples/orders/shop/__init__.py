"""An order service on PostgreSQL, and its asyncio client."""
