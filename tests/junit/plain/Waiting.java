import milena.junit.Milena;

/** Starts three brokers, waits for some seconds, and does not close them. */
class Waiting {
    public static void main(String[] arguments) throws InterruptedException {
        Milena.brokers(3).start();
        System.out.println("ready");
        Thread.sleep(1000 * Long.parseLong(arguments[0]));
    }
}
