-- A bike rental company. `repairs.bike` and the stations of rides deliberately have no index.
create table countries (id int primary key, name text not null);
create table cities (id int primary key, country int not null, name text not null);
create table stations (id int primary key, city int not null, docks int not null);
create table models (id int primary key, maker text not null, is_electric boolean not null);
create table bikes (id int primary key, model int not null, bought date not null);
create table riders (id int primary key, city int not null, plan text not null, email text);
create table repairs (id int primary key, bike int not null, day date not null, cost numeric(8,2));
create table rides (
  id int primary key, rider int not null, bike int not null, origin int not null,
  destination int not null, day date not null, minutes int not null, fare numeric(8,2) not null
);
create index on stations (city);
create index on bikes (model);
create index on rides (rider);
create index on rides (bike);
create index on rides (day);
