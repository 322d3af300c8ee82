"""Dead letter queues (DLQs) for the command line and the console: which records are open, their errors, and retries."""
