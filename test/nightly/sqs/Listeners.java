// Sends numbered messages to a FIFO queue, and prints them as two Spring Cloud AWS listeners handle them.

package shop;

import io.awspring.cloud.sqs.annotation.SqsListener;
import io.awspring.cloud.sqs.operations.SqsTemplate;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;

@SpringBootApplication
public class Listeners {
    static final String QUEUE = "shop-spring.fifo";

    public static void main(String[] args) {
        SqsTemplate template = SpringApplication.run(Listeners.class).getBean(SqsTemplate.class);
        for (int number = 0; number < Integer.parseInt(args[1]); number++) {
            for (int group = 0; group < Integer.parseInt(args[0]); group++) {
                String id = "group-" + group;
                String body = id + " " + number;
                template.send(to -> to.queue(QUEUE).messageGroupId(id).payload(body));
            }
        }
    }

    @SqsListener(QUEUE)
    void first(String body) throws InterruptedException {
        handle("first", body);
    }

    @SqsListener(QUEUE)
    void second(String body) throws InterruptedException {
        handle("second", body);
    }

    // The work is slow, so that each group builds up a backlog.
    private void handle(String listener, String body) throws InterruptedException {
        Thread.sleep(200);
        System.out.println("handled " + listener + " " + body);
    }
}
