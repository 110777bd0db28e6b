import static org.junit.jupiter.api.Assertions.fail;

import milena.junit.MilenaTest;
import org.junit.jupiter.api.Test;

/** Its report must have the broker's log. */
@MilenaTest
class FailingTest {
    @Test
    void fails() {
        fail("on purpose");
    }
}
