package shop;

import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RestController;

@RestController
class Orders {
    @Autowired JdbcTemplate jdbc;
    @Autowired JmsTemplate jms;

    @PostMapping("/orders")
    @Transactional
    public void place(@RequestBody String order) {
        jdbc.update("insert into purchase (body) values (?)", order);
        jms.convertAndSend("orders", order);
    }

    // docs:begin worker
    @JmsListener(destination = "orders")
    public void book(String order) {
        jdbc.update("insert into booking (body) values (?)", order);
        jms.convertAndSend("shipments", order);
    }
    // docs:end
}
