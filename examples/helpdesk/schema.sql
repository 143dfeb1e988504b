create table request (
    id integer primary key,
    address text not null,
    subject text not null,
    question text not null check (trim(question, char(10, 13, 32)) <> ''),
    resolution text
);

-- The staff only updates a request. The same transaction then fills the outbox.
create table outbox (id integer primary key, address text, subject text, resolution text);

create trigger resolved after update of resolution on request
when new.resolution is not null and new.resolution is not old.resolution begin
    insert into outbox (address, subject, resolution) values (new.address, new.subject, new.resolution);
end;
