"""The four jobs of `benchmarks.streams`, once for each library.

Each program takes BOOTSTRAP JOB GUARANTEE STATE_DIRECTORY OUTPUT_TOPIC WARM_COUNT COUNT. It prints the number of processed records when
that reaches WARM_COUNT and again at COUNT, and then shuts down gracefully. So that one JVM can stay warm, the Java program reads the
arguments of each run from standard input, separated by tabs, and prints `closed` after it.
"""
