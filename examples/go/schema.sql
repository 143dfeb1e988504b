create table booking (body text);
