package milena.junit;

import static java.nio.file.LinkOption.NOFOLLOW_LINKS;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFileAttributes;
import java.nio.file.attribute.PosixFilePermission;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.Properties;
import java.util.Set;

/** Finds the binary, and unpacks the jar's own into the user's cache once. */
final class Binary {
    private static final Set<PosixFilePermission> OWNER_ONLY = PosixFilePermissions.fromString("rwx------");

    private Binary() {}

    static synchronized String path() throws IOException {
        String named = variable("MILENA_BIN", "");
        if (!named.isEmpty()) {
            return named;
        }
        Properties carried = new Properties();
        try (InputStream in = Binary.class.getResourceAsStream("binary.properties")) {
            carried.load(in);
        }
        String here = System.getProperty("os.name") + "-" + System.getProperty("os.arch");
        if (!here.equals(carried.getProperty("platform"))) {
            throw new IllegalStateException("this jar has no binary for " + here
                    + ": run the image `milena` with Testcontainers (docs/docker.md in Milena's repository),"
                    + " or set MILENA_BIN to a binary for this machine");
        }
        Path cache = Path.of(variable("XDG_CACHE_HOME", System.getProperty("user.home") + "/.cache"), "milena-junit");
        try {
            return unpack(privateFolder(cache).resolve(carried.getProperty("sha256")).resolve("milena")).toString();
        } catch (IOException error) {
            throw new IOException("cannot unpack into " + cache + " (XDG_CACHE_HOME moves it): " + error, error);
        }
    }

    /** A file in this folder is run without a check, so no other user may be able to put one there. */
    private static Path privateFolder(Path folder) throws IOException {
        Files.createDirectories(folder, PosixFilePermissions.asFileAttribute(OWNER_ONLY));
        PosixFileAttributes found = Files.readAttributes(folder, PosixFileAttributes.class, NOFOLLOW_LINKS);
        if (!found.owner().equals(Files.getOwner(Path.of("/proc/self"))) || !found.permissions().equals(OWNER_ONLY)) {
            throw new IOException("the folder must belong to this user and have the mode 700");
        }
        return folder;
    }

    /** The file gets its name when it is complete, because other JVMs may unpack and run it at the same time. */
    private static Path unpack(Path binary) throws IOException {
        if (Files.exists(binary)) {
            return binary;
        }
        Path folder = Files.createDirectories(binary.getParent());
        Path part = Files.createTempFile(folder, null, null, PosixFilePermissions.asFileAttribute(OWNER_ONLY));
        try {
            try (InputStream in = Binary.class.getResourceAsStream("milena");
                    OutputStream out = Files.newOutputStream(part)) {
                in.transferTo(out);
            }
            return Files.move(part, binary, StandardCopyOption.ATOMIC_MOVE);
        } finally {
            Files.deleteIfExists(part);
        }
    }

    private static String variable(String name, String fallback) {
        String value = System.getenv(name);
        return value == null || value.isEmpty() ? fallback : value;
    }
}
