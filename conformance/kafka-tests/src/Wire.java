import java.io.DataInputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.SaslAuthenticateRequest;
import org.apache.kafka.common.requests.SaslHandshakeRequest;

/** Single requests to one node. Kafka's own clients would choose the node, and start threads that its tests count as leaks. */
final class Wire {
  static final InetAddress LOOPBACK = InetAddress.getLoopbackAddress();
  static final String PASSWORD = "only-for-tests";

  /** With a user, it logs in by SASL/PLAIN. */
  static Socket connect(int port, String user) throws IOException {
    Socket socket = new Socket(LOOPBACK, port);
    socket.setTcpNoDelay(true);
    if (user == null) return socket;
    ask(socket, new SaslHandshakeRequest.Builder(new SaslHandshakeRequestData().setMechanism("PLAIN")));
    byte[] login = ("\0" + user + "\0" + PASSWORD).getBytes(StandardCharsets.UTF_8);
    ask(socket, new SaslAuthenticateRequest.Builder(new SaslAuthenticateRequestData().setAuthBytes(login)));
    return socket;
  }

  static AbstractResponse ask(Socket socket, AbstractRequest.Builder<?> builder) throws IOException {
    AbstractRequest request = builder.build();
    RequestHeader header = new RequestHeader(request.apiKey(), request.version(), "harness", 0);
    ByteBuffer body = request.serializeWithHeader(header);
    socket.getOutputStream().write(ByteBuffer.allocate(4 + body.remaining()).putInt(body.remaining()).put(body).array());
    DataInputStream in = new DataInputStream(socket.getInputStream());
    return AbstractResponse.parseResponse(ByteBuffer.wrap(in.readNBytes(in.readInt())), header);
  }

  /**
   * Stands in for a test's principal.builder.class, which tidelog cannot load: it takes plain connections, and logs each in at
   * the node as one user.
   */
  static final class LoginProxy implements AutoCloseable {
    private final ServerSocket server;
    private final Set<Socket> sockets = ConcurrentHashMap.newKeySet();

    LoginProxy(int port, int nodePort, String user) throws IOException {
      server = new ServerSocket(port, 100, LOOPBACK);
      inBackground(() -> {
        for (;;) {
          Socket client = server.accept();
          client.setTcpNoDelay(true);
          sockets.add(client);
          inBackground(() -> {
            try (client; Socket node = connect(nodePort, user)) {
              inBackground(() -> pipe(client, node));
              pipe(node, client);
            }
          });
        }
      });
    }

    private static void pipe(Socket from, Socket to) throws IOException {
      try (to) {
        from.getInputStream().transferTo(to.getOutputStream());
      }
    }

    @Override
    public void close() {
      try {
        server.close();
        for (Socket socket : sockets) socket.close();
      } catch (IOException error) {
        throw new UncheckedIOException(error);
      }
    }
  }

  private interface Work {
    void run() throws IOException;
  }

  private static void inBackground(Work work) {
    Thread thread = new Thread(() -> {
      try {
        work.run();
      } catch (IOException closed) {
        // One side has gone, which the other sees as the end of its connection.
      }
    });
    thread.setDaemon(true);
    thread.start();
  }
}
