"""The tree that maintains a view. Each node computes its changes from those of its inputs, and finds its rows by looking up theirs."""
