with orders as (select * from {{ source('kafka', 'orders') }})

select id, shop, cents from orders where cents > 0
