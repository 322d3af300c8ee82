"""Settings for a broker that several tests share."""

# The first retention check runs after 30 seconds. It would delete the input of whichever test is using old timestamps just then.
NO_RETENTION = {"log.initial.task.delay.ms": "3600000"}
