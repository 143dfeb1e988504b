-- Anybody can post the form, with any values. An order that breaks these rules is dead-lettered.
create table ticket (
    id integer primary key,
    customer text not null check (customer <> ''),
    seats integer not null check (typeof(seats) = 'integer' and seats between 1 and 9)
);
