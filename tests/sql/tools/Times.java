import java.sql.*;
import java.time.*;

/** Prints what pgjdbc writes and reads in the JVM's time zone. It switches to binary values after five executions of a statement. */
public class Times {
    public static void main(String[] arguments) throws SQLException {
        try (Connection connection = DriverManager.getConnection(arguments[0])) {
            connection.createStatement().execute("CREATE TABLE jdbc (id int, seen timestamp, at timestamptz, day date, clock time)");
            PreparedStatement insert = connection.prepareStatement("INSERT INTO jdbc VALUES (?, ?, ?, ?, ?)");
            PreparedStatement select = connection.prepareStatement(
                "SELECT seen, at, day, clock, at - seen + ?::interval, at::text FROM jdbc WHERE seen = ? AND at = ?");
            for (int id = 0; id < 8; id++) {
                LocalDateTime local = LocalDateTime.parse("2024-10-26T23:30:00.123456").plusHours(id);
                Timestamp time = Timestamp.valueOf(local);
                insert.setLong(1, id);
                insert.setObject(2, id % 2 == 0 ? time : local);
                insert.setObject(3, id % 2 == 0 ? time : time.toInstant().atOffset(ZoneOffset.ofHours(9)));
                insert.setDate(4, Date.valueOf(local.toLocalDate()));
                insert.setTime(5, Time.valueOf(local.toLocalTime()));
                insert.executeUpdate();
                select.setString(1, "1 day 0.5 seconds");
                select.setTimestamp(2, time);
                select.setTimestamp(3, time);
                print(select.executeQuery(), 1, 2, 3, 4, 5, 6);
            }
            DatabaseMetaData metadata = connection.getMetaData();
            print(metadata.getPrimaryKeys(null, "public", "stock"), 3, 4, 5, 6);
            print(metadata.getIndexInfo(null, "public", "stock", false, true), 4, 6, 8, 9, 10);
            print(metadata.getBestRowIdentifier(null, "public", "stock", 0, true), 2, 4);
            print(metadata.getImportedKeys(null, "public", "stock"), 3);
            print(metadata.getColumns(null, "public", "jdbc", null), 4, 5, 6);
        }
    }

    static void print(ResultSet rows, int... columns) throws SQLException {
        while (rows.next()) {
            for (int column : columns) System.out.print(rows.getObject(column) + "|");
            System.out.println();
        }
    }
}
