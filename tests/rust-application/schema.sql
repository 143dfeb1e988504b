create table purchase (article text);
create table booking (body text);
