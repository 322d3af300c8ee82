import java.sql.*;
import java.time.LocalDate;
import java.util.Map;

/** Runs each query of the arguments with pgjdbc, and prints its one value. A query's prefix names the type of its parameter. */
public class Parameters {
    public static void main(String[] arguments) throws SQLException {
        Map<String, Object> values = Map.of("int", 7, "text", "tea", "date", LocalDate.of(2026, 3, 1));
        try (Connection connection = DriverManager.getConnection(arguments[0])) {
            for (int index = 1; index < arguments.length; index++) {
                String[] parts = arguments[index].split(":", 2);
                PreparedStatement statement = connection.prepareStatement(parts[1].replace("$1", "?"));
                statement.setObject(1, values.get(parts[0]));
                ResultSet rows = statement.executeQuery();
                while (rows.next()) System.out.println(rows.getLong(1));
            }
        }
    }
}
