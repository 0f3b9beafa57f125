package retries;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.BackOff;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.stereotype.Component;

/** Copies numbers from "in" to "done", each with the topic that it came from. Multiples of 5 fail once, and multiples of 25 always. */
@SpringBootApplication
@EnableScheduling
public class RetryApplication {
  public static void main(String[] args) {
    SpringApplication.run(RetryApplication.class, args);
  }

  @Component
  public static class Listener {
    @Autowired KafkaTemplate<String, String> template;

    @RetryableTopic(attempts = "3", numPartitions = "3", backOff = @BackOff(delay = 500, multiplier = 2))
    @KafkaListener(id = "retries", topics = "in")
    public void handle(ConsumerRecord<String, String> record) throws Exception {
      int number = Integer.parseInt(record.value());
      if (number % (record.topic().equals("in") ? 5 : 25) == 0) throw new IllegalStateException("planned");
      template.send("done", number + " from " + record.topic()).get();
    }
  }
}
