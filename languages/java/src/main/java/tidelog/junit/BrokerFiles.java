package tidelog.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.File;
import java.io.IOException;
import java.io.InputStream;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.StandardOpenOption;
import java.nio.file.attribute.FileAttribute;
import java.nio.file.attribute.PosixFilePermissions;
import java.time.Duration;
import java.util.Comparator;
import java.util.List;
import java.util.stream.Stream;
import java.util.zip.ZipEntry;
import java.util.zip.ZipInputStream;

/**
 * Unpacks the broker and its Node.js from the jar into the user's cache. For each platform the jar has a zip file, and
 * an index: a name for this content, and then the size and the path of each file (scripts/jar.ts).
 */
final class BrokerFiles {
  private static final boolean IS_WINDOWS = File.separatorChar == '\\';
  private static final String NODE = IS_WINDOWS ? "node.exe" : "node";
  /** Another build's folder is deleted after it has not been used for this long. */
  private static final Duration UNUSED_MAX = Duration.ofDays(30);

  private static Path home;

  private BrokerFiles() {}

  /** The words that run the command {@code tidelog}. */
  static synchronized List<String> command() throws IOException {
    String own = System.getProperty("tidelog.command", "");
    if (!own.isEmpty()) return List.of(own);
    if (home == null) home = unpacked();
    return List.of(home.resolve(NODE).toString(), home.resolve("bin/tidelog.cjs").toString());
  }

  private static Path unpacked() throws IOException {
    List<String> index;
    try (InputStream in = resource(".index")) {
      index = new String(in.readAllBytes(), UTF_8).lines().toList();
    }
    try {
      return inCache(privateFolder(cacheFolder()), index);
    } catch (IOException error) {
      Server.warn("Cannot use the cache, so each JVM unpacks the broker again. Set XDG_CACHE_HOME to a folder that only"
          + " you can write to. " + error);
      Path folder = Files.createTempDirectory("tidelog-");
      Runtime.getRuntime().addShutdownHook(new Thread(() -> delete(folder)));
      unzip(folder);
      return folder;
    }
  }

  /** A folder gets its name only when it is complete, so a JVM that is killed leaves nothing that another would run. */
  private static Path inCache(Path cache, List<String> index) throws IOException {
    Path folder = cache.resolve(index.get(0));
    // A JVM can hold a file's lock only once. All its class loaders share a string literal.
    synchronized ("the lock of tidelog's cache") {
      try (var lock = FileChannel.open(cache.resolve("lock"), StandardOpenOption.CREATE, StandardOpenOption.WRITE)) {
        lock.lock();
        if (!isComplete(folder, index)) {
          Path partial = cache.resolve("partial");
          long oldestMs = System.currentTimeMillis() - UNUSED_MAX.toMillis();
          try (Stream<Path> all = Files.list(cache).filter(Files::isDirectory)) {
            all.filter(one -> one.equals(partial) || one.equals(folder) || one.toFile().lastModified() < oldestMs)
                .forEach(BrokerFiles::delete);
          }
          unzip(partial);
          Files.move(partial, folder, StandardCopyOption.ATOMIC_MOVE);
        }
        folder.toFile().setLastModified(System.currentTimeMillis());
      }
    }
    return folder;
  }

  /** Cleaners delete single files, a power cut empties them, and the caches of CI systems lose permissions. */
  private static boolean isComplete(Path folder, List<String> index) {
    return Files.isExecutable(folder.resolve(NODE)) && index.stream().skip(1).allMatch(line -> {
      String[] sizeAndPath = line.split(" ", 2);
      File file = folder.resolve(sizeAndPath[1]).toFile();
      return file.isFile() && file.length() == Long.parseLong(sizeAndPath[0]);
    });
  }

  private static void unzip(Path folder) throws IOException {
    try (ZipInputStream zip = new ZipInputStream(resource(".zip"))) {
      for (ZipEntry entry = zip.getNextEntry(); entry != null; entry = zip.getNextEntry()) {
        Path file = folder.resolve(entry.getName());
        Files.createDirectories(file.getParent());
        Files.copy(zip, file);
      }
    }
    folder.resolve(NODE).toFile().setExecutable(true);
  }

  private static InputStream resource(String ending) {
    String name = System.getProperty("os.name"), arch = System.getProperty("os.arch");
    String system = name.startsWith("Windows") ? "windows" : name.startsWith("Mac") ? "macos" : name;
    String platform = (system.equals("Linux") ? "linux" : system) + "-"
        + (arch.matches("amd64|x86_64") ? "x64" : arch.equals("aarch64") ? "arm64" : arch);
    InputStream in = BrokerFiles.class.getResourceAsStream("brokers/" + platform + ending);
    if (in != null) return in;
    throw new TidelogException("CONFIG", "This jar has no broker for " + platform + ". Build one for all platforms with"
        + " `npm run jar -- --all`, or set the system property tidelog.command to the path of the command tidelog.");
  }

  /** The same folder as in src/platform/cache-folder.ts. */
  private static Path cacheFolder() throws IOException {
    Path given = Path.of(System.getenv().getOrDefault("XDG_CACHE_HOME", ""));
    Path cache = given.isAbsolute() ? given : Path.of(System.getProperty("user.home"), ".cache");
    // Java gives "?" as the home of a container's user who is not in /etc/passwd.
    if (!cache.isAbsolute()) throw new IOException("this user has no home folder");
    return cache.resolve("tidelog/junit");
  }

  /** The JVM runs what it finds there, so no other user may be able to change it. Windows protects a user's profile. */
  private static Path privateFolder(Path path) throws IOException {
    if (IS_WINDOWS) return Files.createDirectories(path);
    Path probe = Files.createTempFile("tidelog-", null);
    Object user = Files.getAttribute(probe, "unix:uid");
    Files.delete(probe);
    Path existing = path;
    while (!Files.exists(existing)) existing = existing.getParent();
    // Checked before anything is created too: under sudo, root must not leave its folders in another user's home.
    mustBeTrusted(existing.toRealPath(), user, true);
    FileAttribute<?> onlyUser = PosixFilePermissions.asFileAttribute(PosixFilePermissions.fromString("rwx------"));
    Path folder = (existing.equals(path) ? path : Files.createDirectories(path, onlyUser)).toRealPath();
    mustBeTrusted(folder, user, false);
    return folder;
  }

  /** In a sticky folder such as /tmp, other users can add entries, but cannot replace ours. */
  private static void mustBeTrusted(Path folder, Object user, boolean mayBeSticky) throws IOException {
    Object owner = Files.getAttribute(folder, "unix:uid");
    int mode = (Integer) Files.getAttribute(folder, "unix:mode");
    boolean isProtected = (mode & 0022) == 0 || (mayBeSticky && (mode & 01000) != 0);
    if (!isProtected || !(owner.equals(user) || owner.equals(0))) throw new IOException("others can write to " + folder);
    if (folder.getParent() != null) mustBeTrusted(folder.getParent(), user, true);
  }

  private static void delete(Path folder) {
    try (Stream<Path> paths = Files.walk(folder)) {
      paths.sorted(Comparator.reverseOrder()).forEach(path -> path.toFile().delete());
    } catch (IOException error) {
      Server.warn("Cannot delete " + folder + ". " + error);
    }
  }
}
