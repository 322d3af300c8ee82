"""This process and its children: starting, signals, memory and stalls."""
