create table booking (body text check (body <> 'bad'));
create table stock (amount integer primary key);

create table refused (body text);
create trigger refuse before insert on refused begin select raise(abort, 'refused'); end;

create table scan (image blob);
