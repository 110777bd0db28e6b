package milena.junit;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.MatchResult;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Reads the lines of {@code milena dev --json}. A library for that could clash with the user's version of it. */
final class Json {
    private static final Pattern TOKEN = Pattern.compile("[{}]|\"(\\w+)\":(?:\"((?:[^\"\\\\]++|\\\\.)*+)\"|(\\w+))");
    private static final Pattern ESCAPE = Pattern.compile("\\\\(?:u(\\p{XDigit}{4})|(.))");

    private Json() {}

    /** The strings, numbers and booleans of each object, in the order in which the objects begin. */
    static List<Map<String, String>> objects(String line) {
        List<Map<String, String>> objects = new ArrayList<>();
        Deque<Map<String, String>> open = new ArrayDeque<>();
        for (Matcher token = TOKEN.matcher(line); token.find(); ) {
            if (token.group().equals("{")) {
                open.push(new HashMap<>());
                objects.add(open.element());
            } else if (token.group().equals("}")) {
                open.pop();
            } else {
                String value = token.group(2) == null ? token.group(3) : token.group(2);
                open.element().put(token.group(1), ESCAPE.matcher(value).replaceAll(Json::unescape));
            }
        }
        return objects;
    }

    private static String unescape(MatchResult escape) {
        if (escape.group(1) != null) {
            return Matcher.quoteReplacement(Character.toString(Integer.parseInt(escape.group(1), 16)));
        }
        return Matcher.quoteReplacement(escape.group(2).equals("/") ? "/" : escape.group().translateEscapes());
    }
}
