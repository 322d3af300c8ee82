"""The registry's pure logic, without I/O or clocks: the state, the `decide_...` functions and `replay`."""
