create table account (name text primary key, cash integer);
create table position (account text, symbol text, shares integer, primary key (account, symbol));
create table trade (
    nonce text primary key, id integer unique, account text, symbol text, shares integer, price integer, state text
);
create table fill (id integer, signer text);

insert into account select 'account-' || value, 4000 + value * 2000 from generate_series(0, 9);
