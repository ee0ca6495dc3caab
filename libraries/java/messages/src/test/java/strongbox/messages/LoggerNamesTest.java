package strongbox.messages;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.lang.reflect.Field;
import org.junit.jupiter.api.Test;
import org.slf4j.Logger;

class LoggerNamesTest {
    @Test
    void loggersKeepTheirReleasedNames() throws Exception {
        assertEquals("strongbox.messages.Writer", loggerName(Encryptor.class));
        assertEquals("strongbox.messages.Outlet", loggerName(TopicEncryptor.class));
        assertEquals("strongbox.messages.Inlet", loggerName(TopicDecryptor.class));
        assertEquals(
                "strongbox.messages.DecryptingDeserializer",
                loggerName(DecryptingDeserializer.class));
    }

    private static String loggerName(Class<?> owner) throws ReflectiveOperationException {
        Field field = owner.getDeclaredField("LOG");
        field.setAccessible(true);
        return ((Logger) field.get(null)).getName();
    }
}
