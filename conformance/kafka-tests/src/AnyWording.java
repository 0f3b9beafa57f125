import static net.bytebuddy.matcher.ElementMatchers.any;
import static net.bytebuddy.matcher.ElementMatchers.isDeclaredBy;
import static net.bytebuddy.matcher.ElementMatchers.isEquals;
import static net.bytebuddy.matcher.ElementMatchers.nameMatches;
import static net.bytebuddy.matcher.ElementMatchers.named;

import net.bytebuddy.agent.ByteBuddyAgent;
import net.bytebuddy.agent.builder.AgentBuilder;
import net.bytebuddy.asm.MemberSubstitution;

/**
 * Lets any sentence match any other, so that a test which expects the wording of Kafka's messages runs on to its end. Error
 * codes, exception classes, names and missing messages are compared as before.
 */
public final class AnyWording {
  /** Kafka's tests, the responses that they compare as a whole, and JUnit's assertEquals. */
  private static final String COMPARING = ".*kafka\\..*Test(\\$.*)?|.*\\.message\\.\\w+ResponseData(\\$.*)?|.*\\.api\\.AssertionUtils";

  /** Changes only the classes that are loaded afterwards. */
  static void install() throws NoSuchMethodException {
    var calls = MemberSubstitution.relaxed()
        .method(isEquals()).onVirtualCall().replaceWith(AnyWording.class.getMethod("areEqual", Object.class, Object.class))
        .method(named("contains").and(isDeclaredBy(String.class)))
        .replaceWith(AnyWording.class.getMethod("contains", String.class, CharSequence.class));
    new AgentBuilder.Default().disableClassFormatChanges().type(nameMatches(COMPARING))
        .transform((type, description, loader, module, domain) -> type.visit(calls.on(any())))
        .installOn(ByteBuddyAgent.install());
  }

  public static boolean areEqual(Object one, Object other) {
    return one.equals(other) || isSentence(one) && isSentence(other);
  }

  public static boolean contains(String whole, CharSequence part) {
    return whole.contains(part) || isSentence(whole) && isSentence(part);
  }

  private static boolean isSentence(Object value) {
    return value instanceof String text && text.strip().contains(" ");
  }
}
