"""The topology model: nodes, stores, sub-topologies and internal topics."""
