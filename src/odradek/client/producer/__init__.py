"""The asyncio producer. Its pure logic is in `core`."""
