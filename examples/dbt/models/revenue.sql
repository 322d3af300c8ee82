{{ config(materialized='materialized_view') }}

select shop, country, sum(cents) as cents
from {{ ref('paid_orders') }} join {{ ref('shops') }} using (shop)
group by shop, country
