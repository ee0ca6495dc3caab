package strongbox.messages;

import static java.util.stream.Collectors.toList;

import java.io.IOException;
import java.nio.charset.CharacterCodingException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigException;
import strongbox.messages.custody.SavedText;

/**
 * Parses a settings file, as the Python library does: lines of {@code name = value}, and comments
 * with {@code #}.
 */
final class SettingsFile {
    private static final char NO_BREAK = '\u00A0'; // a blank in text copied from a web page

    private SettingsFile() {}

    static Map<String, String> read(String fileName) {
        Map<String, String> settings = new HashMap<>();
        int lineNumber = 0;
        for (String line : readLines(fileName)) {
            lineNumber++;
            line = line.strip();
            if (line.isEmpty() || line.startsWith("#") || line.startsWith("!")) {
                continue;
            }
            int equals = line.indexOf('=');
            if (equals < 1 || line.contains("\\")) {
                throw configError(
                        fileName, lineNumber, "expected name = value, without backslashes");
            }
            String setting = line.substring(0, equals).strip();
            if (!setting.startsWith(PropertyNames.PREFIX)
                    || PropertyNames.CLIENT_ONLY.contains(setting)) {
                throw configError(
                        fileName,
                        lineNumber,
                        setting
                                + " is not allowed in strongbox.settings.file: move it to the "
                                + "client's properties, or name the bundle's messages.properties");
            }
            if (settings.put(setting, line.substring(equals + 1).strip()) != null) {
                throw configError(
                        fileName, lineNumber, setting + " is set twice: remove one of the lines");
            }
        }
        return settings;
    }

    private static List<String> readLines(String fileName) {
        try {
            String text = Files.readString(Path.of(fileName)).replace("\uFEFF", "");
            if (text.indexOf('\0') < 0) {
                return text.replace(NO_BREAK, ' ').lines().collect(toList());
            }
        } catch (CharacterCodingException e) {
            // Reported below.
        } catch (IOException e) {
            throw new ConfigException(
                    PropertyNames.SETTINGS_FILE
                            + " = "
                            + fileName
                            + ": cannot be read: check the path and the file's permissions");
        }
        throw new ConfigException(fileName + SavedText.NOT_UTF_8);
    }

    private static ConfigException configError(String fileName, int lineNumber, String problem) {
        return new ConfigException(fileName + ", line " + lineNumber + ": " + problem);
    }
}
