import java.lang.reflect.AccessibleObject;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** Prints the groups that are exported at three times, among 300 that lag more. */
class SelectedGroups {
  public static void main(String[] arguments) throws Exception {
    var type = Class.forName("strongbox.GroupActivity");
    var create = type.getDeclaredConstructor();
    var query = Class.forName("strongbox.GroupActivity$Query").getDeclaredConstructors()[0];
    var update = type.getDeclaredMethod("update", query.getDeclaringClass(), long.class);
    AccessibleObject.setAccessible(new AccessibleObject[] {create, query, update}, true);
    Object activity = create.newInstance();
    var lag = new HashMap<>(Map.of("stuck", 5L, "died", 5L, "assigning", 5L));
    for (int number = 0; number < 300; number++) {
      lag.put("old" + number, 1000L + number);
    }
    for (long now : List.of(60L, 120L, 90_000L)) {
      var members = now == 60 ? Set.of("stuck", "died") : Set.of("stuck");
      var positions = Map.of("assigning", now, "stuck", 7L, "died", 7L, "old299", 7L);
      System.out.println(update.invoke(activity, query.newInstance(lag, positions, members), now));
    }
  }
}
