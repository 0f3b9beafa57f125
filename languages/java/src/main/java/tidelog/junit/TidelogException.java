package tidelog.junit;

/** A call that the broker has refused, or a broker that could not start. */
public final class TidelogException extends RuntimeException {
  private static final long serialVersionUID = 1;

  private final String code;

  TidelogException(String code, String message) {
    this(code, message, null);
  }

  TidelogException(String code, String message, Throwable cause) {
    super(message + " [" + code + "]", cause);
    this.code = code;
  }

  /** One of the manual's error codes, such as {@code NOT_FOUND} or {@code TIMED_OUT}. */
  public String code() {
    return code;
  }
}
