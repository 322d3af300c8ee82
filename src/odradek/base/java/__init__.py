"""Java's rules for number text, date patterns and regular expressions. `tests/base/java` compares them with the JDK."""
