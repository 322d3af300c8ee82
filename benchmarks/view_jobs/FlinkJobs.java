import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.table.api.TableEnvironment;
import org.apache.flink.table.api.TableResult;

/** Runs one SQL job after another in an embedded cluster. A job takes three input lines: its settings, its statements, and its end. */
public class FlinkJobs {
    public static void main(String[] sharedSettings) throws Exception {
        Scanner input = new Scanner(System.in);
        while (input.hasNextLine()) {
            List<String> settings = new ArrayList<>(List.of(sharedSettings));
            settings.addAll(List.of(input.nextLine().split(";")));
            Configuration configuration = new Configuration();
            for (String setting : settings) {
                String[] parts = setting.split("=", 2);
                configuration.setString(parts[0], parts[1]);
            }
            TableEnvironment tables = TableEnvironment.create(configuration);
            TableResult result = null;
            for (String statement : input.nextLine().split(";")) {
                result = tables.executeSql(statement);
            }
            JobClient job = result.getJobClient().orElseThrow();
            var end = job.getJobExecutionResult().handle((done, error) -> {
                if (error != null) {
                    System.err.println(org.apache.commons.lang3.exception.ExceptionUtils.getRootCauseMessage(error));
                }
                return done;
            });
            System.out.println("started");
            input.nextLine();
            job.cancel();
            end.get();
            System.out.println("stopped");
        }
    }
}
