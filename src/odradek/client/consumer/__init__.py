"""The asyncio consumer. Its pure logic is in `core`."""
