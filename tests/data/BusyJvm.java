import java.io.FileInputStream;
import java.lang.ref.Reference;
import java.lang.reflect.AccessibleObject;
import java.nio.file.Path;
import java.util.ArrayList;

/** Holds 1,000 files and 62 MiB, and writes the metrics that all services share: METRICS_FILE */
class BusyJvm {
  public static void main(String[] arguments) throws Exception {
    var held = new ArrayList<Object>();
    for (int number = 0; number < 1000; number++) {
      held.add(new FileInputStream("/dev/null"));
      held.add(new byte[65_000]);
    }
    System.gc();
    var type = Class.forName("strongbox.Metrics$Found");
    var create = type.getDeclaredConstructor();
    var write = type.getDeclaredMethod("write", Path.class);
    AccessibleObject.setAccessible(new AccessibleObject[] {create, write}, true);
    write.invoke(create.newInstance(), Path.of(arguments[0]));
    Reference.reachabilityFence(held);
  }
}
